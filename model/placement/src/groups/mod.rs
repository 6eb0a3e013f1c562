//! The members of a data group. No record has the group's node: `node` derives it from their pins,
//! sticky slots, volumes and tasks, so it follows whatever changes those.

mod node;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    cluster,
    service::is_job_spec,
    volumes::{
        data_group::DataGroup,
        host_paths::{self, HostPath},
        of_task, slots, spec_name,
        sticky::is_sticky_in,
        writers::mounted_volumes,
    },
};
use skep_proto::{
    skep::{Deployment, DeploymentState, StickySlot, VolumePin},
    swarmkit::{Service, ServiceSpec, Task},
};
use skep_records::{ReadError, RecordError, deployment, get_readable, numbers};
use skep_store::{By, Tables, Tx};

pub use self::split::Split;
use crate::{copies, pins, sticky_slots};

/// Services that run on one node.
#[derive(Clone, Debug)]
pub struct Members(Vec<ServiceSpec>);

impl Members {
    /// Treats these services as one group, whatever their labels say.
    pub fn new(specs: impl IntoIterator<Item = ServiceSpec>) -> Members {
        Members(specs.into_iter().collect())
    }

    /// Returns the members of the spec's data group, as they will be after the unfinished
    /// deployments.
    pub fn of(tables: &Tables, spec: &ServiceSpec) -> Option<Members> {
        let group = DataGroup::of(spec)?;
        let planned = planned(tables, group.stack);
        let stored = tables.find::<Service>(By::NamePrefix(format!("{}_", group.stack)));
        let all = stored.filter_map(|service| service.spec.as_ref()).chain([spec]).chain(&planned);
        let mut by_name = BTreeMap::new();
        for member in all {
            by_name.insert(spec_name(member), member);
        }
        by_name.retain(|_, member| DataGroup::of(member) == Some(group));
        by_name.contains_key(spec_name(spec)).then(|| Members::new(by_name.into_values().cloned()))
    }

    /// Returns the group of a service with its current spec, as unfinished deployments will leave
    /// it.
    pub fn of_service(tables: &Tables, service: &Service) -> Option<Members> {
        Members::of(tables, service.spec.as_ref()?)
    }

    /// Returns the specs of the member services. The spec of a planned member has only its mounts
    /// and its placement.
    pub fn specs(&self) -> &[ServiceSpec] {
        &self.0
    }

    /// Returns whether a member service has this name, ignoring case.
    pub fn contains(&self, service_name: &str) -> bool {
        self.0.iter().any(|spec| spec_name(spec).eq_ignore_ascii_case(service_name))
    }

    /// Returns the local volumes that the members mount.
    pub fn volumes(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(mounted_volumes).map(|volume| volume.name).collect()
    }

    /// Returns the host paths that the group's node must have.
    pub fn host_paths(&self) -> Vec<HostPath> {
        host_paths::merged(self.0.iter().flat_map(host_paths::of_spec))
    }

    /// Returns the sticky members. A group without any starts anew when its node fails.
    pub fn sticky<'m>(&'m self, tables: &'m Tables) -> impl Iterator<Item = &'m ServiceSpec> {
        let cluster = move || cluster::get(tables).map(|cluster| &**cluster);
        self.0.iter().filter(move |spec| is_sticky_in(cluster, spec))
    }

    /// Reads the slot records of the sticky members, for the slots that they have at their present
    /// size.
    pub(crate) fn slots(&self, tables: &Tables) -> Result<Vec<StickySlot>, ReadError> {
        let mut records = Vec::new();
        for spec in self.sticky(tables) {
            let all = sticky_slots::list(tables, spec_name(spec))?;
            records.extend(all.into_iter().filter(|record| slots(spec).contains(&record.slot)));
        }
        Ok(records)
    }

    /// Returns the stored tasks of all members.
    pub fn tasks<'m>(&'m self, tables: &'m Tables) -> impl Iterator<Item = &'m Task> {
        let service = move |spec| tables.find_one::<Service>(By::Name(spec_name(spec).to_owned()));
        let services = self.0.iter().filter_map(service);
        services.flat_map(move |service| skep_objects::task::containers::tasks_of(tables, service))
    }

    /// A pin of one of their volumes. It belongs to a sticky member, if there is one.
    pub fn new_pin(&self, tables: &Tables, name: &str, node_id: &str) -> VolumePin {
        let mounts = |spec| mounted_volumes(spec).iter().any(|volume| volume.name == name);
        let owner = self.sticky(tables).min_by_key(|spec| (!mounts(*spec), is_job_spec(spec)));
        let pin = pins::new(tables, name, node_id);
        match owner.or(self.0.first()) {
            Some(spec) => VolumePin {
                service_name: spec_name(spec).into(),
                slot: *slots(spec).start(),
                ..pin
            },
            None => pin,
        }
    }

    /// Pins the volumes of a member's task, and all others that exist: once its slots are free,
    /// those must not lead the next task back. A volume that no task has created yet would stop a
    /// move.
    pub(crate) fn pin_volumes(
        &self,
        tx: &mut Tx,
        task: &Task,
        node_id: &str,
    ) -> Result<(), RecordError> {
        if self.sticky(tx).next().is_none() {
            return Ok(());
        }
        let mounted = of_task(task);
        for name in self.volumes() {
            let exists = mounted.iter().any(|volume| volume.name == name)
                || copies::keepers(tx, &name).next().is_some();
            if exists && !pins::is_pinned(tx, &name) {
                let pin = self.new_pin(tx, &name, node_id);
                pins::add(tx, &pin)?;
            }
        }
        Ok(())
    }
}

/// Returns the group members in the unfinished deployments of a stack, the oldest first. An
/// unreadable deployment is not run, so it does not count.
fn planned(tables: &Tables, stack: &str) -> Vec<ServiceSpec> {
    let numbers = numbers::<Deployment>(tables, &[stack]).into_iter().rev();
    let read = |number| get_readable::<Deployment>(tables, &deployment::key(stack, number));
    let unfinished = Vec::from_iter(numbers.map_while(read).take_while(|deployment| {
        matches!(deployment.state(), DeploymentState::Queued | DeploymentState::Started)
    }));
    unfinished.into_iter().rev().flat_map(|deployment| deployment.group_members).collect()
}
