//! The scheduler's state: nodes with their free resources, tasks that use them, and tasks that wait
//! for a node.
//!
//! A decision counts from the moment it is made ([`super::place`]); its commit changes nothing
//! more. Decisions that were not written are reverted ([`SchedulerState::revert`]). All of it can
//! be rebuilt from a view of the store.

use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_objects::{
    network::local_ports,
    task::{self, ended_by_itself, is_wanted},
};
use skep_proto::{
    ids::{Id, NodeId, TaskId},
    moves::TaskMove,
    sticky::required_node,
    swarmkit::{Node, Task, TaskState, Volume},
};
use skep_store::{Commit, Event, Tables};

use super::{
    failures::{RecentFailures, is_recent},
    nodes::{NodeIndex, NodeInfo, Nodes, TaskUsage},
    requirements::{GroupKey, GroupSpec, HostPort},
    sharing::Predecessors,
    task_group::TaskGroup,
};

/// Groups without waiting tasks that keep their filter results. The next task of a service that is
/// updated or restarted then needs no new evaluation.
const GROUPS_REMEMBERED_MAX: usize = 32;

/// A task that the scheduler tracks.
#[derive(Debug)]
pub(super) enum TrackedTask {
    /// The task has a node.
    Assigned(Assignment),
    /// The task waits for a node.
    Queued {
        /// The properties of the task's group.
        spec: Arc<GroupSpec>,
        /// The place in the queue.
        slot: u64,
    },
    /// The task waits for the node that it was created with, or is pinned to.
    Preassigned {
        /// The properties of the task's group.
        spec: Arc<GroupSpec>,
        /// The node that the task waits for.
        node: NodeId,
        /// Whether it is only pinned to the node.
        is_pinned: bool,
        /// The current status text.
        status_text: String,
    },
}

/// A task with a node.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) node: NodeIndex,
    pub(super) usage: TaskUsage,
    /// Whether the task came with its node.
    pub(super) preassigned: bool,
}

impl TrackedTask {
    pub(super) fn spec(&self) -> &Arc<GroupSpec> {
        match self {
            TrackedTask::Assigned(held) => &held.usage.spec,
            TrackedTask::Queued { spec, .. } | TrackedTask::Preassigned { spec, .. } => spec,
        }
    }
}

/// The number of a service's active tasks on each node.
pub(super) type ServiceCounts = HashMap<NodeIndex, u32>;

/// Everything that the scheduler decides on.
#[derive(Debug, Default)]
pub struct SchedulerState {
    pub(super) nodes: Nodes,
    pub(super) groups: HashMap<GroupKey, TaskGroup>,
    pub(super) tasks: HashMap<TaskId, TrackedTask>,
    pub(super) services: HashMap<Id, ServiceCounts>,
    pub(super) failures: RecentFailures,
    /// The successors of each service that has some.
    pub(super) predecessors: HashMap<Id, Predecessors>,
    /// Groups to be placed, in the order in which they came.
    pub(super) ready: VecDeque<GroupKey>,
    /// Groups for which no node is suitable.
    pub(super) waiting: BTreeSet<GroupKey>,
    /// Groups with tasks that need a new status text.
    pub(super) status_due: BTreeSet<GroupKey>,
    /// Nodes to evaluate again for the waiting groups.
    pub(super) changed_nodes: HashSet<NodeIndex>,
    /// Preassigned tasks by node.
    pub(super) preassigned: HashMap<NodeId, BTreeSet<TaskId>>,
    /// Preassigned tasks whose node has to be checked.
    pub(super) due: BTreeSet<TaskId>,
    /// Pending tasks that are no longer wanted.
    pub(super) unwanted: Vec<TaskId>,
    /// Whether a service with ports on one address, or one of its tasks, has changed.
    pub(super) are_local_ports_stale: bool,
    /// Groups without waiting tasks that still have filter results, the last used one at the end.
    remembered: VecDeque<GroupKey>,
}

impl SchedulerState {
    /// Builds the scheduler's state from the store.
    pub fn load(tables: &Tables, now: SystemTime) -> SchedulerState {
        let mut state = SchedulerState::default();
        for node in tables.all::<Node>() {
            if let Ok(id) = node.id.parse() {
                state.put_node(id, node.clone());
            }
        }
        for volume in tables.all::<Volume>() {
            if let Ok(id) = volume.id.parse() {
                state.nodes.volumes.put(id, Some(volume.clone()));
            }
        }
        for task in tables.all::<Task>() {
            if let Ok(id) = task.id.parse() {
                state.put_task(id, task, now);
                state.recall_failure(id, task, now);
            }
        }
        state.load_local_ports(tables);
        state
    }

    /// Follows a commit.
    pub fn apply(&mut self, commit: &Commit, now: SystemTime) {
        for event in &commit.events {
            match event {
                Event::Node(change) => match &change.new {
                    Some(node) => self.put_node(change.id.into(), node.clone()),
                    None => self.remove_node(change.id.into()),
                },
                Event::Volume(change) => {
                    self.nodes.volumes.put(change.id.into(), change.new.clone())
                }
                Event::Service(change) => {
                    let mut versions = change.old.iter().chain(&change.new);
                    self.are_local_ports_stale |=
                        versions.any(|service| !local_ports::of_service(service).is_empty());
                }
                Event::Task(change) => {
                    let task = change.new.as_ref().or(change.old.as_ref());
                    let service = task.and_then(|task| task.service_id.parse().ok());
                    self.are_local_ports_stale |=
                        service.is_some_and(|id: Id| self.nodes.local_ports.contains_key(&id));
                    match &change.new {
                        Some(task) => self.put_task(change.id.into(), task, now),
                        None => self.forget(change.id.into()),
                    }
                }
                _ => {}
            }
        }
    }

    /// Returns all nodes that the scheduler knows.
    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// Returns the number of the service's active tasks on the node.
    pub fn of_service(&self, service: Option<Id>, node: NodeIndex) -> u32 {
        let counts = service.and_then(|service| self.services.get(&service));
        counts.and_then(|counts| counts.get(&node)).copied().unwrap_or(0)
    }

    /// Returns a task that holds the port on the node.
    pub fn publisher_of_port(&self, node: &NodeInfo, port: HostPort) -> Option<TaskId> {
        let has = |task: &&TaskId| {
            usage(&self.tasks, task).is_some_and(|h| h.spec.requirements.ports.contains(&port))
        };
        node.tasks().find(has).copied()
    }

    /// Adds or updates a node.
    pub fn put_node(&mut self, id: NodeId, node: Arc<Node>) {
        // Explanations count machines, and the engine's node represents this one.
        if skep_objects::node::is_paired_daemon(&node) {
            return self.remove_node(id);
        }
        let tasks = &self.tasks;
        let index = self.nodes.put(id, node, |task| usage(tasks, task));
        self.touch(index);
    }

    /// Removes a node and its tasks.
    pub fn remove_node(&mut self, id: NodeId) {
        let Some(index) = self.nodes.index_of(&id) else { return };
        let Some(tasks) = self.nodes.tasks_on(index) else { return };
        for task in tasks {
            self.forget(task);
        }
        self.nodes.remove(&id);
        self.due.extend(self.preassigned.get(&id).into_iter().flatten());
        self.failures.forget_node(index);
        self.changed_nodes.insert(index);
    }

    /// Updates a task. A task with a node never becomes pending again: such an event is older than
    /// the decision.
    pub fn put_task(&mut self, id: TaskId, task: &Task, now: SystemTime) {
        let state = task::state(task);
        if state < i32::from(TaskState::Pending) {
            return;
        }
        if state > i32::from(TaskState::Running) {
            if has_failed(task)
                && let Some(TrackedTask::Assigned(held)) = self.tasks.get(&id)
                && !held.preassigned
            {
                self.failures.record(held.usage.spec.key, held.node, now, now);
            }
            return self.forget(id);
        }
        if let Some(TrackedTask::Assigned(_)) = self.tasks.get(&id) {
            self.set_active(id, is_wanted(task));
        } else if state == i32::from(TaskState::Pending) {
            self.put_pending(id, task);
        } else {
            self.put_running(id, task);
        }
        self.track_predecessor(id, task);
    }

    /// Reverts a decision that was not written. The current task follows with
    /// [`put_task`](Self::put_task).
    pub fn revert(&mut self, id: TaskId) {
        self.forget(id);
        self.are_local_ports_stale |= !self.nodes.local_ports.is_empty();
    }

    /// Forgets a task, and detaches the cluster volumes that only it used. Used for predictions.
    pub fn stop_and_detach(&mut self, id: TaskId, task: &Task) {
        self.forget(id);
        let node = task.node_id.parse().ok().and_then(|node| self.nodes.index_of(&node));
        if let Some((node, service)) = node.zip(task.service_id.parse().ok())
            && self.of_service(Some(service), node) == 0
        {
            self.nodes.release_local_ports(node, &service);
        }
        let volumes = task.volumes.iter().filter_map(|attachment| attachment.id.parse().ok());
        volumes.for_each(|volume| self.nodes.volumes.detach_unused(volume));
    }

    /// Drops every task that has no node yet.
    pub fn forget_waiting(&mut self) {
        let waits = |(id, known): (&TaskId, &TrackedTask)| {
            (!matches!(known, TrackedTask::Assigned(_))).then_some(*id)
        };
        let waiting: Vec<TaskId> = self.tasks.iter().filter_map(waits).collect();
        waiting.into_iter().for_each(|id| self.forget(id));
        self.unwanted.clear();
    }

    /// Tracks a task that needs a node, or that must be stopped before it gets one.
    fn put_pending(&mut self, id: TaskId, task: &Task) {
        if !is_wanted(task) {
            self.forget(id);
            // The orchestrator deletes tasks that should be removed.
            if task.desired_state < i32::from(TaskState::Remove) {
                self.unwanted.push(id);
            }
            return;
        }
        let required = required_node(task);
        match self.tasks.get(&id) {
            Some(TrackedTask::Preassigned { node, .. }) if required == Some(*node) => return,
            Some(TrackedTask::Queued { .. }) if required.is_none() => return,
            // The task was pinned or unpinned, so it is tracked anew.
            Some(_) => self.forget(id),
            None => {}
        }
        let spec = self.join_group(id, task);
        match required {
            Some(node) => {
                self.preassigned.entry(node).or_default().insert(id);
                self.due.insert(id);
                let status_text = task.status.as_ref().map(|s| s.err.clone()).unwrap_or_default();
                let is_pinned = task.node_id.is_empty();
                self.tasks
                    .insert(id, TrackedTask::Preassigned { spec, node, is_pinned, status_text });
            }
            None => {
                let key = spec.key;
                self.tasks.insert(id, TrackedTask::Queued { spec, slot: task.slot });
                let waits = self.waiting.contains(&key);
                let Some(group) = self.groups.get_mut(&key) else { return };
                let first = group.queue.is_empty();
                group.queue.insert((task.slot, id));
                let planned = TaskMove::made(task).and_then(|task_move| task_move.to);
                group.planned.extend(planned.map(|node| ((task.slot, id), node)));
                if !group.text.is_empty() {
                    group.without_status.push_back(id);
                }
                if waits {
                    // No node has changed, so it only needs a status text.
                    self.status_due.insert(key);
                } else if first {
                    self.ready.push_back(key);
                }
            }
        }
    }

    /// Tracks a task that is already assigned to a node.
    fn put_running(&mut self, id: TaskId, task: &Task) {
        // The task may still be in a queue.
        self.forget(id);
        let Ok(node_id) = task.node_id.parse() else { return };
        let Some(node) = self.nodes.index_of(&node_id) else { return };
        let spec = self.join_group(id, task);
        self.nodes.volumes.occupy(id, node_id, &spec.requirements.cluster_volumes, &task.volumes);
        let claimed = task.assigned_generic_resources.clone();
        let usage = TaskUsage { spec, claimed, active: is_wanted(task) };
        self.hold(id, Assignment { node, usage, preassigned: task.slot == 0 });
    }

    /// Records the assignment of a task to its node. The task must already have joined its group.
    pub(super) fn hold(&mut self, id: TaskId, held: Assignment) {
        self.nodes.occupy(held.node, id, &held.usage);
        if held.usage.active {
            self.count_service(held.usage.spec.service, held.node, true);
        }
        let node = held.node;
        self.tasks.insert(id, TrackedTask::Assigned(held));
        self.touch(node);
    }

    fn set_active(&mut self, id: TaskId, active: bool) {
        let Some(TrackedTask::Assigned(held)) = self.tasks.get_mut(&id) else { return };
        if held.usage.active == active {
            return;
        }
        held.usage.active = active;
        let (node, service) = (held.node, held.usage.spec.service);
        self.nodes.set_active(node, active);
        self.count_service(service, node, active);
        self.touch(node);
    }

    fn count_service(&mut self, service: Option<Id>, node: NodeIndex, more: bool) {
        let Some(service) = service else { return };
        let counts = self.services.entry(service).or_default();
        let count = counts.entry(node).or_default();
        *count = if more { count.saturating_add(1) } else { count.saturating_sub(1) };
        if *count == 0 {
            counts.remove(&node);
            if counts.is_empty() {
                self.services.remove(&service);
            }
        }
    }

    /// Drops the task and frees its resources.
    fn forget(&mut self, id: TaskId) {
        let Some(known) = self.tasks.remove(&id) else { return };
        let key = known.spec().key;
        if let Some(service) = known.spec().service {
            self.forget_predecessor(service, id);
        }

        match known {
            TrackedTask::Assigned(Assignment { node, usage, .. }) => {
                let tasks = &self.tasks;
                self.nodes.release(node, &id, &usage, |task| self::usage(tasks, task));
                if usage.active {
                    self.count_service(usage.spec.service, node, false);
                }
                self.touch(node);
            }
            TrackedTask::Queued { slot, .. } => {
                if let Some(group) = self.groups.get_mut(&key) {
                    group.queue.remove(&(slot, id));
                    group.planned.remove(&(slot, id));
                    if group.queue.is_empty() {
                        self.settle(key);
                    }
                }
            }
            TrackedTask::Preassigned { node, .. } => {
                self.due.remove(&id);
                if let Some(tasks) = self.preassigned.get_mut(&node) {
                    tasks.remove(&id);
                    if tasks.is_empty() {
                        self.preassigned.remove(&node);
                    }
                }
            }
        }

        self.leave_group(key);
    }

    /// Adds a task to its group, creating the group if necessary, and returns the group's spec.
    fn join_group(&mut self, id: TaskId, task: &Task) -> Arc<GroupSpec> {
        let key = GroupKey::of(task, id.into());
        let group = self
            .groups
            .entry(key)
            .or_insert_with(|| TaskGroup::new(Arc::new(GroupSpec::of(task, key))));
        group.members += 1;
        group.spec.clone()
    }

    fn leave_group(&mut self, key: GroupKey) {
        let Some(group) = self.groups.get_mut(&key) else { return };
        group.members -= 1;
        if group.members == 0 {
            self.groups.remove(&key);
            self.waiting.remove(&key);
        }
    }

    /// Marks the group as having no waiting tasks.
    pub(super) fn settle(&mut self, key: GroupKey) {
        self.waiting.remove(&key);
        if let Some(group) = self.groups.get_mut(&key) {
            group.without_status.clear();
            group.text = Arc::from("");
            group.forget_verdicts();
        }
        self.remembered.retain(|other| *other != key);
        self.remembered.push_back(key);
        if self.remembered.len() > GROUPS_REMEMBERED_MAX
            && let Some(oldest) = self.remembered.pop_front()
            && let Some(group) = self.groups.get_mut(&oldest)
            && group.queue.is_empty()
        {
            group.forget_nodes();
        }
    }

    /// Notes that the node has changed, so that the tasks waiting for it are checked again.
    pub(super) fn touch(&mut self, node: NodeIndex) {
        if !self.waiting.is_empty() {
            self.changed_nodes.insert(node);
        }
        if !self.preassigned.is_empty()
            && let Some(info) = self.nodes.get(node)
            && let Some(tasks) = self.preassigned.get(&info.id())
        {
            self.due.extend(tasks);
        }
    }

    /// Records a stored task's recent failure. This is how a new leader learns of earlier failures.
    fn recall_failure(&mut self, id: TaskId, task: &Task, now: SystemTime) {
        if !has_failed(task) || task.slot == 0 {
            return;
        }
        let node = task.node_id.parse().ok().and_then(|node| self.nodes.index_of(&node));
        let at = task.status.as_ref().and_then(|status| status.timestamp).and_then(time_of);
        if let (Some(node), Some(at)) = (node, at)
            && is_recent(at, now)
        {
            self.failures.record(GroupKey::of(task, id.into()), node, at.min(now), now);
        }
    }
}

/// Whether the task counts as a failure of its node: it failed by itself.
fn has_failed(task: &Task) -> bool {
    ended_by_itself(task) && task::state(task) != i32::from(TaskState::Complete)
}

fn time_of(timestamp: skep_proto::prost_types::Timestamp) -> Option<SystemTime> {
    let seconds = u64::try_from(timestamp.seconds).ok()?;
    let nanos = u64::try_from(timestamp.nanos).ok()?;
    let since = Duration::from_secs(seconds).checked_add(Duration::from_nanos(nanos))?;
    SystemTime::UNIX_EPOCH.checked_add(since)
}

/// Returns the resources that an assigned task uses.
pub(super) fn usage<'a>(
    tasks: &'a HashMap<TaskId, TrackedTask>,
    id: &TaskId,
) -> Option<&'a TaskUsage> {
    match tasks.get(id) {
        Some(TrackedTask::Assigned(held)) => Some(&held.usage),
        _ => None,
    }
}
