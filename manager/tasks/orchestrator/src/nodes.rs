//! Rules for how the state of a node affects its tasks.

use skep_objects::{
    node::{is_down, is_drained},
    settings::ServiceSettings,
    task::task_source::TaskSource,
};
use skep_proto::swarmkit::{
    Node, Service, node_spec::Availability, node_status::State, service_spec::Mode,
};
use skep_scheduler::placement::{Constraints, can_run_tasks};
use skep_store::Tables;

use super::unix_micros::UnixMicros;

/// Whether the node should have no tasks: it is removed, down or drained. A node in an unknown
/// state keeps them.
pub(super) fn is_unavailable(node: Option<&Node>) -> bool {
    node.is_none_or(|node| is_down(node) || is_drained(node) || !can_run_tasks(node))
}

/// Returns until when the service waits for a node that is down before replacing its tasks there,
/// or `None` if it does not wait. A change of the node, such as a new label, restarts the wait.
pub(super) fn waits_until(service: &Service, node: Option<&Node>) -> Option<UnixMicros> {
    let node = node.filter(|node| is_down(node) && !is_drained(node))?;
    let after = ServiceSettings::of_service(service).lost_after.get()?;
    let changed = node.meta.as_ref().and_then(|meta| meta.updated_at).unwrap_or_default();
    Some(UnixMicros::from(changed).after(after))
}

/// Whether a global service has a task on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Eligibility {
    /// The node should have a task.
    Eligible,
    /// An existing task stays, but no new one is created.
    KeepsTask,
    /// The node should have no task.
    Ineligible,
    /// The node was removed.
    NodeRemoved,
}

/// Decides whether a global service should have a task of its current spec on the node.
pub(super) fn eligibility(service: &Service, node: Option<&Node>) -> Eligibility {
    eligibility_for(TaskSource::current(service), node)
}

/// Decides whether a global service should have a task of this spec on the node, from the node's
/// availability and the spec's constraints.
pub(super) fn eligibility_for(source: TaskSource<'_>, node: Option<&Node>) -> Eligibility {
    let Some(node) = node else { return Eligibility::NodeRemoved };
    if is_unavailable(Some(node)) || !meets_constraints(source, node) {
        return Eligibility::Ineligible;
    }
    match availability(node) {
        Availability::Active => Eligibility::Eligible,
        _ => Eligibility::KeepsTask,
    }
}

/// Returns whether a node is eligible for a global job. A job gets new tasks only where they can
/// run at once.
pub(super) fn job_eligibility(service: &Service, node: Option<&Node>) -> Eligibility {
    let Some(node) = node else { return Eligibility::NodeRemoved };
    if is_unavailable(Some(node)) {
        return Eligibility::Ineligible;
    }
    let takes = state(node) == State::Ready && availability(node) == Availability::Active;
    if takes && meets_constraints(TaskSource::current(service), node) {
        Eligibility::Eligible
    } else {
        Eligibility::KeepsTask
    }
}

/// Whether a global service or job should have a task on this node, whether or not it has one.
pub fn is_eligible(service: &Service, node: &Node) -> bool {
    let eligibility = match service.spec.as_ref().and_then(|spec| spec.mode.as_ref()) {
        Some(Mode::Global(_)) => eligibility,
        Some(Mode::GlobalJob(_)) => job_eligibility,
        Some(Mode::Replicated(_) | Mode::ReplicatedJob(_)) | None => return false,
    };
    eligibility(service, Some(node)) == Eligibility::Eligible
}

/// Returns whether any node, available or not, meets the service's constraints. Paired daemons do
/// not count.
pub fn has_matching_node(tables: &Tables, service: &Service) -> bool {
    let mut nodes = tables.all::<Node>().filter(|node| !skep_objects::node::is_paired_daemon(node));
    nodes.any(|node| meets_constraints(TaskSource::current(service), node))
}

/// Whether the node meets the spec's constraints. Invalid constraints match no node.
pub(super) fn meets_constraints(source: TaskSource<'_>, node: &Node) -> bool {
    let task = source.spec().and_then(|spec| spec.task.as_ref());
    match task.and_then(|task| task.placement.as_ref()) {
        None => true,
        Some(placement) if placement.constraints.is_empty() => true,
        Some(placement) => Constraints::parse(&placement.constraints)
            .is_ok_and(|constraints| constraints.matches(node)),
    }
}

/// Whether a change of the node may change anything for the tasks on it, or for those that it could
/// have.
pub(super) fn matters(old: Option<&Node>, new: Option<&Node>) -> bool {
    let (Some(old), Some(new)) = (old, new) else { return true };
    let address = |node: &Node| node.status.as_ref().map(|status| status.addr.clone());
    old.spec != new.spec
        || old.role != new.role
        || state(old) != state(new)
        || address(old) != address(new)
        || old.description != new.description
}

fn state(node: &Node) -> State {
    node.status.as_ref().map_or(State::Unknown, |status| status.state())
}

fn availability(node: &Node) -> Availability {
    node.spec.as_ref().map_or(Availability::Active, |spec| spec.availability())
}
