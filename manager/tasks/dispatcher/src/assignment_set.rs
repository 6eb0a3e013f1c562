//! The assignments that a node has, and the next changes for it. Pure: from the store's tables to
//! the wire.
//!
//! A node gets everything once and changes afterwards, numbered so that it notices a gap. It has a
//! task from its assignment until it is deleted, the secrets and configs of its tasks while one
//! that has not ended uses them, and a volume while it is published there. A task's own reports are
//! not sent back. A task is held until its volumes are attached and its secret drivers have
//! answered.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use skep_objects::task::state;
use skep_proto::{
    ids::{Id, NodeId, TaskId, VolumeId},
    swarmkit::{
        Assignment, AssignmentChange, AssignmentsMessage, Task, TaskState, Volume,
        VolumeAssignment, assignment::Item, assignment_change::AssignmentAction,
        assignments_message::Type,
    },
};
use skep_secret_drivers::DriverSecrets;
use skep_store::{By, Tables};

use super::{
    additions,
    assignment_queue::{Dirty, TaskChange},
    dependencies::{self, Dependencies},
    sent_task::{self, SentTask, Update},
    volumes::{self, Order},
};

/// Changes in one incremental message: enough for a burst, and processed quickly. The rest follows
/// in the next one. The first message of a stream must be complete.
pub(super) const INCREMENTAL_CHANGES_MAX: usize = 1_000;
/// Maximum size of an incremental message before its last change, in bytes. A thousand of the
/// largest tasks and configs would exceed an agent's limit.
pub(super) const INCREMENTAL_BYTES_MAX: usize = 4 << 20;

/// One node's assignments as they were sent.
#[derive(Debug)]
pub(super) struct AssignmentSet {
    node: NodeId,
    /// Number of the last message.
    number: u64,
    /// The node's tasks.
    tasks: HashMap<TaskId, SentTask>,
    /// See [`take_resends`](Self::take_resends).
    resends: Vec<(TaskId, TaskState)>,
    /// The node's volumes, as they were sent.
    volumes: BTreeMap<VolumeId, (Order, VolumeAssignment)>,
    /// The tasks that are held for a volume.
    held: BTreeSet<TaskId>,
    driver_secrets: DriverSecrets,
    dependencies: Dependencies,
}

impl AssignmentSet {
    /// Creates the set of a node that has received nothing yet.
    pub fn new(node: NodeId) -> AssignmentSet {
        AssignmentSet {
            node,
            number: 0,
            tasks: HashMap::new(),
            resends: Vec::new(),
            volumes: BTreeMap::new(),
            held: BTreeSet::new(),
            driver_secrets: DriverSecrets::default(),
            dependencies: Dependencies::default(),
        }
    }

    /// Takes the values of secrets with a driver from here.
    pub fn with(self, driver_secrets: DriverSecrets) -> AssignmentSet {
        AssignmentSet { driver_secrets, ..self }
    }

    /// Continues the numbering of a stream that has already sent `messages` messages.
    pub fn after(self, messages: u64) -> AssignmentSet {
        AssignmentSet { number: messages, ..self }
    }

    /// Builds the complete set of assignments, which is the first message of a stream.
    pub fn complete(&mut self, tables: &Tables) -> AssignmentsMessage {
        let mut changes = Changes { is_first_message: true, ..Changes::default() };
        for task in tables.find::<Task>(By::Node(self.node)) {
            if let Ok(id) = task.id.parse() {
                self.task(tables, id, TaskChange::Changed, &mut changes, &mut |_, _| false);
            }
        }
        for volume in tables.all::<Volume>() {
            if let Ok(id) = volume.id.parse() {
                self.volume(tables, id, &mut changes);
            }
        }
        self.release(&mut changes);
        self.message(Type::Complete, changes)
    }

    /// Builds a message from the changes in `dirty`, or returns `None` if there are none. If
    /// `dirty` is not empty afterwards, call this again at once. New tasks for which `defers`
    /// returns true are added to `dirty.deferred`.
    pub fn incremental(
        &mut self,
        tables: &Tables,
        dirty: &mut Dirty,
        mut defers: impl FnMut(TaskId, &Task) -> bool,
    ) -> Option<AssignmentsMessage> {
        if std::mem::take(&mut dirty.everything) {
            let known = self.tasks.keys().copied();
            let present =
                tables.find::<Task>(By::Node(self.node)).filter_map(|t| t.id.parse().ok());
            dirty.tasks.extend(known.chain(present).map(|task| (task, TaskChange::Changed)));
            let volumes = tables.all::<Volume>().filter_map(|v| v.id.parse().ok());
            dirty.volumes.extend(self.volumes.keys().copied().chain(volumes));
        }
        let mut changes = Changes::default();
        while changes.has_room()
            && let Some(volume) = dirty.volumes.pop_first()
        {
            self.volume(tables, volume, &mut changes);
            let held = std::mem::take(&mut self.held);
            dirty.tasks.extend(held.into_iter().map(|task| (task, TaskChange::Changed)));
        }
        while changes.has_room()
            && let Some((task, task_change)) = dirty.tasks.pop_first()
        {
            if self.task(tables, task, task_change, &mut changes, &mut defers) {
                dirty.deferred.insert(task, task_change);
            }
        }
        // Last, because one task may release what another has just begun to use.
        self.release(&mut changes);
        (changes.len() > 0).then(|| self.message(Type::Incremental, changes))
    }

    /// Takes the tasks of the last message that must be sent again, each with the state that
    /// triggers the resend.
    pub fn take_resends(&mut self) -> Vec<(TaskId, TaskState)> {
        std::mem::take(&mut self.resends)
    }

    /// Adds the changes for a task. Returns true if it is new to the node and deferred.
    fn task(
        &mut self,
        tables: &Tables,
        id: TaskId,
        task_change: TaskChange,
        changes: &mut Changes,
        defers: &mut impl FnMut(TaskId, &Task) -> bool,
    ) -> bool {
        let here = |task: &&Arc<Task>| {
            task.node_id == self.node.as_str() && state(task) >= TaskState::Assigned as i32
        };
        let Some(task) = tables.get::<Task>(&id).filter(here) else {
            if self.tasks.remove(&id).is_some() {
                changes.remove(Item::Task(Task { id: id.to_string(), ..Default::default() }));
                changes.released.push(id.into());
            }
            return false;
        };
        let version = task.meta.as_ref().and_then(|m| m.version.as_ref()).map_or(0, |v| v.index);
        let sent = self.tasks.get(&id).map(|sent| sent.version);
        let ended = state(task) > TaskState::Running as i32;
        if sent.is_none() && !ended && defers(id, task) {
            return true;
        }
        if sent.is_none() && volumes::is_awaited_by(tables, task) {
            self.held.insert(id);
            return false;
        }
        match self.driver_secrets.of_task(tables, task) {
            Some(secrets) => changes.need(self.dependencies.take_of_drivers(id.into(), secrets)),
            // The node has it from an earlier session, and would remove it if it were missing.
            None if sent.is_none() && state(task) > TaskState::Assigned as i32 => {}
            None => return false,
        }
        if ended {
            changes.released.push(id.into());
        } else if sent.is_none() {
            changes.need(self.dependencies.take(tables, id.into(), dependencies::of_task(task)));
        }
        // Skip a change that the last message included, or that the node reported itself.
        if sent != Some(version) && (sent.is_none() || task_change != TaskChange::Ended) {
            let sent = self.tasks.entry(id).or_default();
            sent.version = version;
            let Update { task, resend_at } = sent.update(tables, task, changes.is_first_message);
            self.resends.extend(resend_at.map(|state| (id, state)));
            changes.update(Item::Task(task));
        }
        false
    }

    fn volume(&mut self, tables: &Tables, id: VolumeId, changes: &mut Changes) {
        let volume = tables.get::<Volume>(&id);
        let ordered = volume.and_then(|one| Some((volumes::order(tables, one, &self.node)?, one)));
        let Some((order, volume)) = ordered else {
            // The volume was removed by force.
            if let Some((Order::Mount, assignment)) = self.volumes.remove(&id) {
                changes.forget(vec![Item::Volume(assignment)]);
            }
            return changes.released.push(id.into());
        };
        changes.need(self.dependencies.take(tables, id.into(), dependencies::of_volume(volume)));
        let assignment = volumes::assignment(volume, &self.node);
        match (order, self.volumes.insert(id, (order, assignment.clone()))) {
            (Order::Mount, Some((Order::Mount, sent))) if sent == assignment => {}
            (Order::Mount, _) => changes.need(vec![Item::Volume(assignment)]),
            // Also after a removal: it may have been published again between two messages.
            (Order::Unmount, _) => changes.forget(vec![Item::Volume(assignment)]),
        }
    }

    fn release(&mut self, changes: &mut Changes) {
        for user in std::mem::take(&mut changes.released) {
            changes.forget(self.dependencies.release(user));
        }
    }

    fn message(&mut self, kind: Type, changes: Changes) -> AssignmentsMessage {
        let applies_to = if self.number == 0 { String::new() } else { self.number.to_string() };
        self.number = self.number.wrapping_add(1);
        AssignmentsMessage {
            r#type: kind.into(),
            applies_to,
            results_in: self.number.to_string(),
            changes: changes.in_order(),
        }
    }
}

/// Returns all tasks that were assigned to a node, including ended ones. Only Docker 1.12 asks for
/// this list. That version does not wait in READY, so its tasks always include the additions.
pub(super) fn tasks(tables: &Tables, node: &NodeId) -> Vec<Task> {
    let assigned = |task: &&Arc<Task>| state(task) >= TaskState::Assigned as i32;
    tables
        .find::<Task>(By::Node(*node))
        .filter(assigned)
        .map(|task| {
            let mut task = sent_task::final_form(task);
            additions::add(tables, &mut task);
            task
        })
        .collect()
}

/// The changes of one message: dependencies first, then tasks, then removals.
#[derive(Default)]
struct Changes {
    is_first_message: bool,
    needed: Vec<AssignmentChange>,
    tasks: Vec<AssignmentChange>,
    forgotten: Vec<AssignmentChange>,
    /// The size of the objects that are sent in full.
    bytes: usize,
    /// Tasks and volumes that no longer need their dependencies.
    released: Vec<Id>,
}

impl Changes {
    fn need(&mut self, items: Vec<Item>) {
        self.bytes += items.iter().map(Item::encoded_len).sum::<usize>();
        self.needed.extend(items.into_iter().map(|item| change(item, AssignmentAction::Update)));
    }

    fn update(&mut self, task: Item) {
        self.bytes += task.encoded_len();
        self.tasks.push(change(task, AssignmentAction::Update));
    }

    /// Returns whether an incremental message is still below its limits for changes and for bytes.
    fn has_room(&self) -> bool {
        self.len() < INCREMENTAL_CHANGES_MAX && self.bytes < INCREMENTAL_BYTES_MAX
    }

    fn remove(&mut self, task: Item) {
        self.tasks.push(change(task, AssignmentAction::Remove));
    }

    fn forget(&mut self, items: Vec<Item>) {
        self.forgotten.extend(items.into_iter().map(|item| change(item, AssignmentAction::Remove)));
    }

    fn len(&self) -> usize {
        self.needed.len() + self.tasks.len() + self.forgotten.len()
    }

    fn in_order(self) -> Vec<AssignmentChange> {
        self.needed.into_iter().chain(self.tasks).chain(self.forgotten).collect()
    }
}

fn change(item: Item, action: AssignmentAction) -> AssignmentChange {
    AssignmentChange { assignment: Some(Assignment { item: Some(item) }), action: action.into() }
}
