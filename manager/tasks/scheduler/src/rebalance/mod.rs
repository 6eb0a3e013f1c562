//! Rebalancing: the fewest moves of running tasks after which they are as even as the scheduler
//! would have placed them.
//!
//! `plan` turns the cluster into a `network` of flows, which is as even as possible when no cycle
//! in it makes the cost lower. The cost is the scheduler's measure, in its order: the tasks of each
//! service over its preferences, then over the nodes, then all tasks over the nodes. The number of
//! moves comes last.
//!
//! A task only moves to a node that has room for it now, so that moves need no order. With
//! reservations or host ports, another plan may therefore be more even.

mod network;
mod plan;
mod rooms;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use skep_objects::task::{self, is_alive};
use skep_placement::keeps_its_nodes;
use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    moves::TaskMove,
    swarmkit::{Service, Task, TaskState, service_spec::Mode},
};
use skep_store::{By, Tables};

pub use self::plan::spread;
use crate::{NodeIndex, SchedulerState};

/// A task, and where it should go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlannedMove {
    /// The service.
    pub service: ServiceId,
    /// The slot.
    pub slot: u64,
    /// The task to move.
    pub task: TaskId,
    /// The node that the task is on now.
    pub from: NodeId,
    /// The node that the task should move to.
    pub to: NodeId,
}

/// A service whose tasks may move.
#[derive(Debug)]
pub struct MovableService {
    /// The service.
    pub id: ServiceId,
    /// A new task of it.
    pub sample: Arc<Task>,
    /// The tasks that may move, by node, with their slots. Others stay where they are.
    pub tasks: BTreeMap<NodeIndex, Vec<(u64, TaskId)>>,
}

/// Plans the moves for these services. Jobs, global and sticky services, and tasks that do not run
/// or move already stay.
pub fn rebalance(tables: &Tables, services: &[ServiceId], now: SystemTime) -> Vec<PlannedMove> {
    let mut state = SchedulerState::load(tables, now);
    // Pending tasks are placed meanwhile, on nodes that are not known yet.
    state.forget_waiting();
    tables.all::<Task>().for_each(|task| follow_move(tables, &mut state, task, now));
    let services = services.iter().filter_map(|id| movable(tables, &state, *id)).collect();
    spread(state, services)
}

/// Counts a task that is to move where it goes, unless its new task is there already.
fn follow_move(tables: &Tables, state: &mut SchedulerState, old: &Task, now: SystemTime) {
    let Some(planned) = TaskMove::planned(old).filter(|_| is_alive(old)) else { return };
    let (Some(id), Ok(service)) = (task::id(old), old.service_id.parse()) else { return };
    state.revert(id);
    let mut of_slot = tables.find::<Task>(By::Slot(service, old.slot));
    let is_placed = of_slot.any(|t| t.id != old.id && is_alive(t) && !t.node_id.is_empty());
    if let Some(to) = planned.to.filter(|_| !is_placed) {
        state.put_task(id, &Task { node_id: to.to_string(), ..old.clone() }, now);
    }
}

fn movable(tables: &Tables, state: &SchedulerState, id: ServiceId) -> Option<MovableService> {
    let spec = tables
        .get::<Service>(&id)
        .filter(|service| !keeps_its_nodes(tables, service))?
        .spec
        .as_ref()?;
    let Some(Mode::Replicated(_)) = spec.mode else { return None };
    let mut slots: BTreeMap<u64, Vec<&Arc<Task>>> = BTreeMap::new();
    for task in tables.find::<Task>(By::Service(id)).filter(|task| is_alive(task)) {
        slots.entry(task.slot).or_default().push(task);
    }
    let mut tasks: BTreeMap<NodeIndex, Vec<(u64, TaskId)>> = BTreeMap::new();
    let mut any = None;
    for (slot, of_slot) in slots {
        // Two tasks mean that one replaces the other.
        let [task] = of_slot[..] else { continue };
        if task::state(task) != TaskState::Running as i32 || TaskMove::planned(task).is_some() {
            continue;
        }
        let node = task.node_id.parse().ok().and_then(|node| state.nodes().index_of(&node));
        if let (Some(node), Some(id)) = (node, task::id(task)) {
            tasks.entry(node).or_default().push((slot, id));
            any = Some(task);
        }
    }
    // A new task is made from the service's spec; its networks are those of the old one.
    let mut sample = Task::clone(any?);
    sample.spec.clone_from(&spec.task);
    Some(MovableService { id, sample: Arc::new(sample), tasks })
}
