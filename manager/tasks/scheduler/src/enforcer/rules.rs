//! The rules for misplaced tasks. Pure.

use skep_objects::{
    service::is_being_updated,
    task::{self, created_at, successor::predecessor},
};
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{Node, Service, Task, TaskSpec, TaskState},
};
use skep_store::{By, Tables};

use crate::placement::{Constraints, GenericPool, Reservation, is_active};

/// Whether the enforcer may reject the task: it is wanted and has not ended.
pub fn is_concerned(task: &Task) -> bool {
    let state = task::state(task);
    let desired = i32::from(TaskState::Assigned)..=i32::from(TaskState::Complete);
    desired.contains(&task.desired_state) && state < i32::from(TaskState::Complete)
}

/// Returns whether the node has changed in a field that the rules read: its spec, description, role
/// or address.
pub fn reads_differently(old: &Node, new: &Node) -> bool {
    let addr = |node: &Node| node.status.as_ref().map(|status| status.addr.clone());
    old.spec != new.spec
        || old.description != new.description
        || old.role != new.role
        || addr(old) != addr(new)
}

/// Returns the node's tasks whose constraints it does not meet, or whose reservations no longer
/// fit. Older tasks take precedence.
pub fn misplaced(tables: &Tables, node: &Node) -> Vec<TaskId> {
    let Ok(id) = node.id.parse::<NodeId>() else { return Vec::new() };
    if !is_active(node) {
        return Vec::new();
    }
    let mut tasks: Vec<_> =
        tables.find::<Task>(By::Node(id)).filter(|task| is_concerned(task)).collect();
    tasks.sort_by_key(|task| created_at(task));
    let mut room = Room::of(node);
    let shares_room = |task: &Task| {
        let old = predecessor(task).and_then(|old| tables.get::<Task>(&old));
        old.is_some_and(|old| old.node_id == node.id && is_concerned(old))
    };
    let rejected = tasks.into_iter().filter(|task| {
        !meets_constraints(tables, task, node)
            || !(shares_room(task) || room.as_mut().is_none_or(|room| room.take(task)))
    });
    rejected.filter_map(|task| task.id.parse().ok()).collect()
}

/// Returns whether the node meets the current constraints of the task's service. The task's own
/// spec may be stale: after an update that changes only the constraints, a task keeps the old ones
/// if its node meets the new ones. During an update the task's own constraints suffice, because the
/// update decides when it stops.
fn meets_constraints(tables: &Tables, task: &Task, node: &Node) -> bool {
    let meets = |spec: Option<&TaskSpec>| {
        let placement = spec.and_then(|spec| spec.placement.as_ref());
        // Invalid constraints are ignored, so that they stop no running task.
        placement.is_none_or(|placement| {
            Constraints::parse(&placement.constraints).map_or(true, |all| all.matches(node))
        })
    };
    let Some(service) = tables.get_text::<Service>(&task.service_id) else {
        return meets(task.spec.as_deref());
    };
    meets(service.task_spec()) || is_being_updated(service) && meets(task.spec.as_deref())
}

/// The free resources of a node while its tasks are counted.
struct Room {
    nano_cpus: i64,
    memory_bytes: i64,
    generic: GenericPool,
}

impl Room {
    /// Returns the node's total resources, or `None` if it reports none and so is not checked.
    fn of(node: &Node) -> Option<Room> {
        let all = node.description.as_ref()?.resources.as_ref()?;
        Some(Room {
            nano_cpus: all.nano_cpus,
            memory_bytes: all.memory_bytes,
            generic: GenericPool::of(&all.generic),
        })
    }

    /// Takes the task's reservation. Returns false, without a change, if it does not fit. A task
    /// that is not assigned yet takes nothing.
    fn take(&mut self, task: &Task) -> bool {
        let state = task::state(task);
        if state < i32::from(TaskState::Assigned) {
            return true;
        }
        let reserved = Reservation::of(task.spec.as_deref());
        let enough = (reserved.nano_cpus == 0 || reserved.nano_cpus <= self.nano_cpus)
            && (reserved.memory_bytes == 0 || reserved.memory_bytes <= self.memory_bytes);
        if !enough {
            return false;
        }
        let mut generic = self.generic.clone();
        if !generic.take(&task.assigned_generic_resources) {
            return false;
        }
        self.generic = generic;
        self.nano_cpus = self.nano_cpus.saturating_sub(reserved.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_sub(reserved.memory_bytes);
        true
    }
}
