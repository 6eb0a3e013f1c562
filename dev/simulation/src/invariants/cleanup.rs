//! After all services are removed, nothing of them is left: in the store or on a worker.

use skep_objects::names::hostname;
use skep_proto::{
    skep::{Autoscaling, Canary, ClusterVolumeRecord, JobSchedule, ProvenSpec, ServiceRevision},
    swarmkit::{Node, Resource, Service, Task, Volume},
};
use skep_records::Typed as _;

use super::change::describe_task;
use crate::{Violation, world::World};

pub fn check(world: &World) -> Result<(), Violation> {
    let tables = world.committed().ok_or_else(|| violation!("there is no swarm"))?;
    if let Some(service) = tables.all::<Service>().next() {
        return Err(violation!("service {} is left", service.id));
    }
    if let Some(task) = tables.all::<Task>().next() {
        return Err(violation!("{} is left", describe_task(tables, task)));
    }
    if tables.count::<Volume>() + world.plugin.storage.state().disks.len() > 0 {
        return Err(violation!("a cluster volume is left"));
    }

    let mut kinds = tables.all::<Resource>().map(|resource| resource.kind.as_str());
    if let Some(kind) = kinds.find(|kind| {
        [
            Autoscaling::KIND,
            Canary::KIND,
            ClusterVolumeRecord::KIND,
            JobSchedule::KIND,
            ProvenSpec::KIND,
            ServiceRevision::KIND,
        ]
        .contains(kind)
    }) {
        return Err(violation!("an object of the kind {kind} is left"));
    }

    for node in tables.all::<Node>() {
        let mut networks =
            node.attachments.iter().filter_map(|attachment| attachment.network.as_ref());
        if let Some(network) =
            networks.find(|network| network.spec.as_ref().is_none_or(|spec| !spec.ingress))
        {
            return Err(violation!(
                "{} still has an address in network {}",
                hostname(node),
                network.id
            ));
        }
    }

    match world
        .workers()
        .find(|(_, worker)| !(worker.node().tasks().is_empty() && worker.node().held().is_empty()))
    {
        Some((machine, _)) => Err(violation!("{} still has a task or a secret", machine.host.name)),
        None => Ok(()),
    }
}
