//! Operations on services and workers.

use std::{sync::Arc, time::Duration};

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_objects::{names::hostname, node::has_no_engine};
use skep_proto::{
    skep::{DeadlineAction, DeploymentRequest, DrainRequest, deployment_request::Source},
    swarmkit::{Node, Service, node_spec::Availability, service_spec::Mode},
};
use skep_store::Tables;

use super::{
    Operation,
    calls::{Call, Request},
    cluster_volumes, features, specs, volumes,
};
use crate::plan::pick;

/// The maximum number of services. More would only make histories slower.
const SERVICES_MAX: usize = 7;

/// The call for an operation, if there is something to apply it to. `number` is new each time.
pub fn call(operation: Operation, number: u32, tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let service =
        tables.all::<Service>().filter(|service| !specs::is_of_stack(service)).choose(rng);
    let is_worker =
        |node: &&Arc<Node>| node.description.is_some() && !has_no_engine(node.description.as_ref());
    let worker = tables.all::<Node>().filter(is_worker).choose(rng);

    Some(match operation {
        Operation::Write => {
            Call::new(format!("write {number}"), Request::CreateConfig(format!("write-{number}")))
        }
        Operation::Create if tables.count::<Service>() < SERVICES_MAX => {
            create(&format!("service-{number}"), tables, rng)
        }
        Operation::Update => Call::update_service("update", service?, |spec| {
            specs::change(spec, number, tables, rng)
        }),
        Operation::Scale => {
            let is_replicated = |service: &&Arc<Service>| {
                matches!(
                    service.spec.as_ref().and_then(|spec| spec.mode.as_ref()),
                    Some(Mode::Replicated(_))
                )
            };
            let replicas = rng.random_range(0..=5);
            Call::update_service(
                &format!("scale to {replicas}"),
                service.filter(is_replicated)?,
                |spec| {
                    spec.mode = Some(specs::replicated(replicas));
                },
            )
        }
        Operation::RollBack => {
            Call::roll_back(service.filter(|service| service.previous_spec.is_some())?)
        }
        Operation::Remove => Call::remove_service(service?),
        Operation::Deploy => {
            deploy(format!("deploy app:{number}"), Source::File(specs::stack(number, rng)))
        }
        Operation::RollBackStack => deploy("roll the stack back".to_owned(), Source::RollbackTo(0)),
        Operation::Drain => {
            let request = DrainRequest {
                node_ids: vec![worker?.id.clone()],
                deadline: Duration::from_secs(10).try_into().ok().filter(|_| rng.random()),
                at_deadline: pick(rng, &[DeadlineAction::Drain, DeadlineAction::Activate]).into(),
                max_parallel: rng.random_range(0..=1),
            };
            Call::new(format!("drain: {}", hostname(worker?)), Request::Drain(request))
        }
        Operation::SetAvailability => {
            use Availability::{Active, Drain, Pause};
            let availability = pick(rng, &[Active, Active, Pause, Drain]);
            Call::update_node(&format!("set {availability:?}"), worker?, |spec| {
                spec.set_availability(availability)
            })
        }
        Operation::Label => {
            let zone = pick(rng, &["near", specs::AVOIDED_ZONE]);
            Call::update_node(&format!("set zone {zone}"), worker?, |spec| {
                spec.annotations
                    .get_or_insert_default()
                    .labels
                    .insert(specs::ZONE_LABEL.into(), zone.into());
            })
        }
        Operation::UseFeature => features::random_call(tables, rng)?,
        Operation::UseVolume => volumes::random_call(number, tables, rng)?,
        Operation::UseClusterVolume => cluster_volumes::random_call(tables, rng)?,
        Operation::Rebalance => Call::new("rebalance", Request::Rebalance),
        Operation::TransferLeadership => {
            Call::new("transfer leadership", Request::TransferLeadership)
        }
        Operation::Create
        | Operation::Promote
        | Operation::Demote
        | Operation::Reinstall
        | Operation::PruneVolume
        | Operation::AcceptVolume
        | Operation::UseHttps
        | Operation::Restore => return None,
    })
}

pub fn create(name: &str, tables: &Tables, rng: &mut StdRng) -> Call {
    let spec = specs::random_service(name, tables, rng);
    Call::new(format!("create: {name}"), Request::CreateService(Box::new(spec)))
}

pub fn deploy(what: String, source: Source) -> Call {
    let request = DeploymentRequest {
        stack: specs::STACK.to_owned(),
        source: Some(source),
        progress_deadline: Duration::from_secs(60).try_into().ok(),
        ..Default::default()
    };
    Call::new(what, Request::Deploy(Box::new(request)))
}
