//! A task that has started is stopped only for a reason.

use skep_objects::task::{REJECTED_BY_CONSTRAINT_ENFORCER, is_wanted};
use skep_proto::{
    moves::{Drain, MoveReason, TaskMove},
    swarmkit::{
        Node, Service, Task, TaskState, node_spec::Availability, node_status::State,
        service_spec::Mode,
    },
};
use skep_store::Tables;

use super::{
    canaries,
    change::{Change, describe_task, mode, state, task_spec},
    jobs::completed_slots,
    placement::meets_constraints,
};
use crate::{Violation, operator::specs::is_failing};

pub fn check(change: &Change) -> Result<(), Violation> {
    for (old, new) in change.of::<Task>() {
        let has_started =
            |task: &&Task| (TaskState::Starting..=TaskState::Running).contains(&state(task));
        let Some(task) = old.filter(has_started).filter(|task| is_wanted(task)) else { continue };
        // A task can exit, be replaced and be deleted within one step.
        let may_have_exited = is_failing(task.spec.as_deref());
        let is_stopped = new.map_or(!may_have_exited, |new| {
            let message = new.status.as_ref().map_or("", |status| &status.message);
            message == REJECTED_BY_CONSTRAINT_ENFORCER
                || !is_wanted(new) && state(new) <= TaskState::Running
        });
        if is_stopped
            && !may_have_been_down(change, task)
            && was_replaced_before_next_spec(change, task) != Some(true)
            && ![change.old, change.new].iter().any(|tables| has_reason(tables, change.old, task))
        {
            return Err(violation!(
                "{} is stopped without a reason",
                describe_task(change.new, task)
            ));
        }
    }
    Ok(())
}

/// A node can be marked as down and as ready within one step, when both writes have waited for a
/// disk. It is then the same but for its version.
fn may_have_been_down(change: &Change, task: &Task) -> bool {
    let mut written = change.of::<Node>().filter_map(|(old, new)| old.zip(new));
    written
        .any(|(old, new)| new.id == task.node_id && *new == Node { meta: new.meta, ..old.clone() })
}

/// A successor can get ready, stop its predecessor and be rolled back within one step.
fn was_replaced_before_next_spec(change: &Change, task: &Task) -> Option<bool> {
    let [old, new] =
        [change.old, change.new].map(|tables| tables.get_text::<Service>(&task.service_id));
    let (stopped, node) =
        (change.new.get_text::<Task>(&task.id)?, change.new.get_text::<Node>(&task.node_id)?);
    Some(
        stopped.meta?.version?.index < new?.meta?.version?.index
            && is_outdated(old?, task)
            && may_be_replaced(change.new, change.old, old?, node, task),
    )
}

fn has_reason(tables: &Tables, before: &Tables, task: &Task) -> bool {
    let service = tables.get_text::<Service>(&task.service_id);
    let (Some(service), Some(node)) = (service, tables.get_text::<Node>(&task.node_id)) else {
        return true;
    };
    is_outdated(service, task) && may_be_replaced(tables, before, service, node, task)
        || is_surplus(service, before)
        || skep_records::canary::is_in_progress(tables, service)
            && canaries::slots(before, service).len() > 1
        || must_leave(node, task)
        || tables
            .get_text::<Task>(&task.id)
            .is_some_and(|task| skep_objects::volumes::must_stop(task))
        || is_moving(tables, task)
        || completed_slots(tables, service).contains(&task.slot) && task.job_iteration.is_some()
}

fn is_outdated(service: &Service, task: &Task) -> bool {
    let run = service.job_status.as_ref().and_then(|status| status.job_iteration);
    let ports = service.spec.as_ref().and_then(|spec| spec.endpoint.as_ref());
    // A restarted task of the last good spec has the ports of that time, which a rollback undoes.
    let has_other_ports =
        task.endpoint.as_ref().is_some_and(|endpoint| endpoint.spec.as_ref() != ports);
    task.spec.as_deref() != task_spec(service) || task.job_iteration != run || has_other_ports
}

/// An update must not stop a task that serves before another one of its slot is prepared.
fn may_be_replaced(
    tables: &Tables,
    before: &Tables,
    service: &Service,
    node: &Node,
    task: &Task,
) -> bool {
    // The next update may have superseded it within the same step.
    let was_wanted =
        |other: &Task| before.get_text::<Task>(&other.id).is_some_and(|old| is_wanted(old));
    // Another node cannot prepare a task before this one has released its cluster volume.
    let needs_its_volume = |other: &Task| {
        !task.volumes.is_empty()
            && other.status.as_ref().is_some_and(|status| status.err.contains("volume is in use"))
    };
    let is_prepared = |other: &Task| {
        (&other.service_id, other.slot) == (&task.service_id, task.slot)
            && (task.slot > 0 || other.node_id == task.node_id)
            && other.id != task.id
            && (is_wanted(other) || was_wanted(other))
            && (state(other) >= TaskState::Ready || needs_its_volume(other))
            && state(other) != TaskState::Rejected
    };
    let new = Task { spec: task_spec(service).cloned().map(Into::into), ..Task::default() };
    task.job_iteration.is_some()
        || state(task) != TaskState::Running
        || task.slot == 0 && !meets_constraints(node, &new)
        || tables.all::<Task>().any(|other| is_prepared(other))
}

/// Whether the service had more slots than it needs.
fn is_surplus(service: &Service, before: &Tables) -> bool {
    let Some(Mode::Replicated(replicated)) = mode(service) else { return false };
    // A task that is not restarted still has its slot.
    let kept = before
        .all::<Task>()
        .filter(|task| task.service_id == service.id && task.desired_state() != TaskState::Remove);
    let slots: std::collections::BTreeSet<u64> = kept.map(|task| task.slot).collect();
    slots.len() as u64 > replicated.replicas
}

fn must_leave(node: &Node, task: &Task) -> bool {
    node.status.as_ref().is_some_and(|status| status.state() == State::Down)
        || node.spec.as_ref().is_some_and(|spec| spec.availability() == Availability::Drain)
        || Drain::of(node).is_some()
        || !meets_constraints(node, task)
}

/// Whether it moves to rebalance, or was to replace a task whose move is given up. A move from a
/// node that is not emptied any more is no reason.
fn is_moving(tables: &Tables, task: &Task) -> bool {
    let task = tables.get_text::<Task>(&task.id).map_or(task, |task| task);
    let is_other_in_slot = |other: &Task| {
        (&other.service_id, other.slot) == (&task.service_id, task.slot)
            && other.id != task.id
            && is_wanted(other)
    };
    match TaskMove::planned(task) {
        Some(planned) => planned.reason == MoveReason::Rebalance,
        None => {
            TaskMove::made(task).is_some()
                && tables.all::<Task>().any(|other| is_other_in_slot(other))
        }
    }
}
