//! Free resources and ports of the nodes while moves are planned. What a task leaves behind is not
//! free before the new task runs, so it does not count.

use std::{collections::HashMap, sync::Arc, time::SystemTime};

use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState, TaskStatus},
};

use crate::{NodeIndex, SchedulerState, filter::Filter, requirements::Requirements};

/// The cluster with the planned tasks.
#[derive(Debug)]
pub(super) struct Rooms {
    state: SchedulerState,
    /// The planned tasks by the arc that brought them.
    planned: HashMap<usize, Vec<TaskId>>,
    count: u64,
}

/// The requirements of a task on one particular node.
#[derive(Clone, Debug)]
pub(super) struct RoomNeeded {
    requirements: Arc<Requirements>,
    sample: Arc<Task>,
    node: NodeIndex,
}

impl RoomNeeded {
    /// Returns the resources and ports that a task needs on the node, or `None` if it needs none,
    /// like most tasks.
    pub(super) fn of(
        sample: &Arc<Task>,
        requirements: &Arc<Requirements>,
        node: NodeIndex,
    ) -> Option<RoomNeeded> {
        let needs = !requirements.reservation.is_empty() || !requirements.ports.is_empty();
        needs.then(|| RoomNeeded {
            requirements: Arc::clone(requirements),
            sample: Arc::clone(sample),
            node,
        })
    }
}

impl Rooms {
    pub(super) fn new(state: SchedulerState) -> Rooms {
        Rooms { state, planned: HashMap::new(), count: 0 }
    }

    /// Returns whether the node has the free resources and host ports for one more task with these
    /// requirements.
    pub(super) fn has(&self, needed: &RoomNeeded) -> bool {
        let filters = [Filter::Resources, Filter::HostPorts];
        let node = self.state.nodes().get(needed.node);
        node.is_some_and(|node| {
            filters.iter().all(|filter| {
                filter.passes(&needed.requirements, node, 0, &self.state.nodes.volumes)
            })
        })
    }

    /// Reserves the resources of one more planned task.
    pub(super) fn take(&mut self, arc: usize, needed: &RoomNeeded) {
        self.count += 1;
        // No stored task has such an id.
        let id = format!("planned-{}", self.count).parse::<TaskId>().ok();
        let Some((id, node)) = id.zip(self.state.nodes().get(needed.node)) else { return };
        let status = TaskStatus { state: TaskState::Assigned.into(), ..Default::default() };
        let task = Task {
            node_id: node.id().to_string(),
            status: Some(status),
            ..Task::clone(&needed.sample)
        };
        self.state.put_task(id, &task, SystemTime::UNIX_EPOCH);
        self.planned.entry(arc).or_default().push(id);
    }

    /// Releases the resources of a move that is no longer planned.
    pub(super) fn release(&mut self, arc: usize) {
        if let Some(task) = self.planned.get_mut(&arc).and_then(Vec::pop) {
            self.state.revert(task);
        }
    }
}
