//! Operations on canaries, revisions, sticky slots and scheduled jobs.

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_objects::{labels, names, task::is_alive};
use skep_proto::{
    canary::step_message,
    skep::{
        AbortCanariesRequest, CanarySelector, PromoteCanariesRequest, ReleaseSlotsRequest,
        RestoreRevisionRequest, StartRunRequest, canary_selector::Target,
    },
    sticky::pinned_node,
    swarmkit::{Node, Service, Task},
};
use skep_records::{canary, revision};
use skep_store::Tables;

use super::{
    calls::{Call, Request},
    specs,
};

/// Picks a random call among those that apply to some service.
pub fn random_call(tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let mut calls = Vec::new();
    for service in tables.all::<Service>().filter(|service| !specs::is_of_stack(service)) {
        let (name, service_id) = (names::service(service), || service.id.clone());
        if canary::is_in_progress(tables, service) {
            calls.push(promote(service, rng.random_bool(0.3)));
            calls.push(abort(service));
        }
        if let Some(number) = revision::numbers(tables, &service.id).into_iter().choose(rng) {
            let request = RestoreRevisionRequest { service_id: service_id(), number };
            calls.push(Call::new(
                format!("roll back to {number}: {name}"),
                Request::RestoreRevision(request),
            ));
        }
        if labels::has(service, labels::CRON) {
            calls.push(Call::new(
                format!("run: {name}"),
                Request::StartRun(StartRunRequest { service_id: service_id() }),
            ));
        }
        calls.extend(
            unassigned(tables, service)
                .find(|task| pinned_node(task).is_some())
                .map(|task| release(service, task)),
        );
    }
    calls.into_iter().choose(rng)
}

/// The call that a service needs to come to rest, if any.
pub fn repair(tables: &Tables, service: &Service) -> Option<Call> {
    let spec = service.spec.as_ref()?;
    if labels::text(spec, labels::CRON).is_some()
        && labels::text(spec, labels::CRON_SUSPEND).is_none()
    {
        return Some(Call::update_service("suspend", service, |spec| {
            specs::set_label(spec, labels::CRON_SUSPEND, "true")
        }));
    }
    if let Some(call) = release_from_lost_node(tables, service) {
        return Some(call);
    }
    canary::get(tables, service).ok()??;
    let mut tasks = tables
        .all::<Task>()
        .filter(|task| task.service_id == service.id && is_alive(task))
        .peekable();
    let is_automatic = labels::text(spec, labels::CANARY_PROMOTE_AFTER).is_some()
        && step_message(service).is_some()
        && tasks.peek().is_some()
        && tasks.all(|task| task.status.as_ref().is_some_and(|status| status.err.is_empty()));
    (!is_automatic).then(|| promote(service, true))
}

/// Releases a sticky slot whose node was removed.
pub fn release_from_lost_node(tables: &Tables, service: &Service) -> Option<Call> {
    let has_lost_node = |task: &&Task| {
        pinned_node(task).is_some_and(|node| tables.get::<Node>(&node).is_none())
            && skep_objects::volumes::of_task(task).is_empty()
    };
    unassigned(tables, service).find(has_lost_node).map(|task| release(service, task))
}

fn unassigned<'t>(tables: &'t Tables, service: &'t Service) -> impl Iterator<Item = &'t Task> {
    let tasks = tables.all::<Task>().map(|task| &**task);
    tasks.filter(|task| task.service_id == service.id && is_alive(task) && task.node_id.is_empty())
}

fn selector(service: &Service) -> Option<CanarySelector> {
    Some(CanarySelector { target: Some(Target::ServiceId(service.id.clone())) })
}

pub fn abort(service: &Service) -> Call {
    let request = AbortCanariesRequest { selector: selector(service) };
    Call::new(format!("abort: {}", names::service(service)), Request::Abort(request))
}

pub fn promote(service: &Service, force: bool) -> Call {
    let request = PromoteCanariesRequest { selector: selector(service), force };
    Call::new(format!("promote canaries: {}", names::service(service)), Request::Promote(request))
}

fn release(service: &Service, task: &Task) -> Call {
    let service_name = names::service(service).to_owned();
    let what = format!("release: {service_name}.{}", task.slot);
    Call::new(
        what,
        Request::Release(ReleaseSlotsRequest {
            service_name,
            slot: Some(task.slot),
            to_node_id: String::new(),
        }),
    )
}
