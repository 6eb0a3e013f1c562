//! A task is assigned to a node that meets its constraints, and reservations never exceed a node's
//! memory.

use skep_objects::task::{is_on_worker, is_wanted};
use skep_proto::swarmkit::{Node, Task, TaskState, port_config::PublishMode};
use skep_store::Tables;

use super::{
    addresses::ports,
    change::{Change, describe_task, state},
};
use crate::{
    Violation,
    operator::specs::{AVOIDED_ZONE, ZONE_LABEL},
    world::worker::MEMORY_BYTES,
};

pub fn check(change: &Change) -> Result<(), Violation> {
    for (old, new) in change.of::<Task>() {
        let was_assigned = old.is_some_and(|old| state(old) >= TaskState::Assigned);
        let Some(task) = new.filter(|new| is_on_worker(new) && !was_assigned) else { continue };
        let suits = |tables: &Tables| {
            tables.get_text::<Node>(&task.node_id).is_some_and(|node| meets_constraints(node, task))
        };
        if !suits(change.old) && !suits(change.new) {
            return Err(violation!(
                "{} is against its constraint",
                describe_task(change.new, task)
            ));
        }
        if tasks_on(change.new, &task.node_id)
            .filter(|task| is_wanted(task) && !waits_for_other_task(change.new, task))
            .map(memory)
            .sum::<i64>()
            > MEMORY_BYTES
        {
            return Err(violation!(
                "{} reserves more than the node has left",
                describe_task(change.new, task)
            ));
        }
    }
    Ok(())
}

/// Whether the task cannot start before another one of its slot on its node has stopped. The two
/// need the memory only once.
fn waits_for_other_task(tables: &Tables, task: &Task) -> bool {
    let is_other = |other: &Task| {
        (&other.service_id, other.slot) == (&task.service_id, task.slot)
            && other.id != task.id
            && is_wanted(other)
    };
    task.desired_state() == TaskState::Preparing && tasks_on(tables, &task.node_id).any(is_other)
}

/// The operator uses one constraint.
pub fn meets_constraints(node: &Node, task: &Task) -> bool {
    let placement = task.spec.as_ref().and_then(|spec| spec.placement.as_ref());
    let labels = node
        .spec
        .as_ref()
        .and_then(|spec| spec.annotations.as_ref())
        .map(|annotations| &annotations.labels);
    let zone = labels.and_then(|labels| labels.get(ZONE_LABEL));
    placement.is_none_or(|placement| placement.constraints.is_empty())
        || zone.is_none_or(|zone| zone != AVOIDED_ZONE)
}

/// Returns whether an active worker can take a task: it meets the constraints, has enough free
/// memory, and has no task with a host port if this task needs one.
pub fn has_room(tables: &Tables, node: &Node, task: &Task) -> bool {
    let has_host_port =
        |task: &Task| ports(task.endpoint.as_deref(), PublishMode::Host).next().is_some();
    meets_constraints(node, task)
        && tasks_on(tables, &node.id).map(memory).sum::<i64>() + memory(task) <= MEMORY_BYTES
        && !(has_host_port(task) && tasks_on(tables, &node.id).any(has_host_port))
}

fn tasks_on<'a>(tables: &'a Tables, node: &'a str) -> impl Iterator<Item = &'a Task> {
    tables
        .all::<Task>()
        .map(|task| &**task)
        .filter(move |task| task.node_id == node && is_on_worker(task))
}

fn memory(task: &Task) -> i64 {
    let resources = task.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    resources
        .and_then(|resources| resources.reservations.as_ref())
        .map_or(0, |reserved| reserved.memory_bytes)
}
