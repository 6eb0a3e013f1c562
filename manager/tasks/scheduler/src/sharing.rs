//! The successor of a task starts only after that task has stopped. So on the task's node it may
//! use the same host ports, reservations, cluster volumes and share of `max_replicas`.
//!
//! While both exist, both are counted. No third task gets their room if the successor fails.

use std::collections::HashMap;

use skep_objects::task::successor::predecessor;
use skep_proto::{
    ids::{Id, TaskId},
    swarmkit::Task,
};

use super::{
    filter::{FilterVerdict, first_failure, static_failure},
    nodes::{NodeIndex, NodeInfo, Nodes},
    requirements::{GroupKey, GroupSpec},
    state::{SchedulerState, ServiceCounts, TrackedTask, usage},
    task_group::TaskGroup,
    volumes::Volumes,
};

/// The predecessor of each successor of one service.
pub(super) type Predecessors = HashMap<TaskId, TaskId>;

/// The node of a predecessor, as it is without that task.
pub(super) struct SharedRoom {
    pub(super) index: NodeIndex,
    pub(super) node: NodeInfo,
}

impl SharedRoom {
    /// Returns the node of the task `old` as it would be without that task. Returns `None` unless
    /// the task is wanted and has a node.
    pub(super) fn of(
        nodes: &Nodes,
        tasks: &HashMap<TaskId, TrackedTask>,
        old: &TaskId,
    ) -> Option<SharedRoom> {
        let index = active_node(tasks, old)?;
        let mut node = nodes.get(index)?.clone();
        node.release(old, usage(tasks, old)?, |task| usage(tasks, task));
        Some(SharedRoom { index, node })
    }

    /// Returns the first filter that rejects the successor. The count `of_service` includes the
    /// predecessor.
    pub(super) fn verdict(
        &self,
        spec: &GroupSpec,
        of_service: u32,
        volumes: &Volumes,
    ) -> FilterVerdict {
        let requirements = &spec.requirements;
        let static_failure = static_failure(requirements, &self.node, volumes);
        first_failure(
            requirements,
            &self.node,
            of_service.saturating_sub(1),
            volumes,
            static_failure,
        )
    }
}

/// Returns the node of a task, if the task is assigned and wanted.
pub(super) fn active_node(
    tasks: &HashMap<TaskId, TrackedTask>,
    task: &TaskId,
) -> Option<NodeIndex> {
    match tasks.get(task)? {
        TrackedTask::Assigned(held) if held.usage.active => Some(held.node),
        _ => None,
    }
}

impl SchedulerState {
    /// Records whether a tracked task is a successor.
    pub(super) fn track_predecessor(&mut self, id: TaskId, task: &Task) {
        let old = predecessor(task);
        if old.is_none() && self.predecessors.is_empty() {
            return;
        }
        let Some(spec) = self.tasks.get(&id).map(TrackedTask::spec) else { return };
        let (key, Some(service)) = (spec.key, spec.service) else { return };
        let Some(old) = old else { return self.forget_predecessor(service, id) };
        let is_new = self.predecessors.entry(service).or_default().insert(id, old).is_none();
        // With its predecessor's resources, this task may fit where the others of its group do not.
        if is_new && self.waiting.remove(&key) {
            self.ready.push_back(key);
        }
    }

    /// Records that a task is no successor.
    pub(super) fn forget_predecessor(&mut self, service: Id, id: TaskId) {
        let Some(predecessors) = self.predecessors.get_mut(&service) else { return };
        predecessors.remove(&id);
        if predecessors.is_empty() {
            self.predecessors.remove(&service);
        }
    }

    /// Returns the resources that a task shares with its predecessor, if it has one.
    pub(super) fn shared_room(&self, spec: &GroupSpec, id: &TaskId) -> Option<SharedRoom> {
        let old = self.predecessors.get(&spec.service?)?.get(id)?;
        SharedRoom::of(&self.nodes, &self.tasks, old)
    }

    /// Counts the service's tasks on each node that have a successor. Spreading ignores those
    /// tasks.
    pub(super) fn replaced_counts(&self, service: Option<Id>) -> ServiceCounts {
        let predecessors = service.and_then(|service| self.predecessors.get(&service));
        let mut counts = ServiceCounts::new();
        for old in predecessors.into_iter().flat_map(Predecessors::values) {
            if let Some(node) = active_node(&self.tasks, old) {
                *counts.entry(node).or_default() += 1;
            }
        }
        counts
    }

    /// Whether a queued successor of the group now fits on its predecessor's node, which has
    /// changed.
    pub(super) fn has_new_shared_room(&self, key: GroupKey) -> bool {
        let Some(TaskGroup { spec, .. }) = self.groups.get(&key) else { return false };
        let predecessors = spec.service.and_then(|service| self.predecessors.get(&service));
        predecessors.into_iter().flatten().any(|(new, old)| {
            let is_queued = || match self.tasks.get(new) {
                Some(TrackedTask::Queued { spec, .. }) => spec.key == key,
                _ => false,
            };
            active_node(&self.tasks, old).is_some_and(|node| self.changed_nodes.contains(&node))
                && is_queued()
                && SharedRoom::of(&self.nodes, &self.tasks, old).is_some_and(|room| {
                    let of_service = self.of_service(spec.service, room.index);
                    room.verdict(spec, of_service, &self.nodes.volumes).is_none()
                })
        })
    }
}
