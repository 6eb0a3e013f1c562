//! Changes that a stream of assignments has not sent yet.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use skep_objects::task::{self, has_ended};
use skep_proto::{
    ids::{TaskId, VolumeId},
    swarmkit::{Task, TaskState},
};
use skep_store::{Store, Tables};
use tokio::sync::Notify;

use super::{rate::WaitingQueues, unanswered::is_new};

/// How a task has changed. Of two changes, the greater one is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskChange {
    /// The node reported the end of the task, so secrets and configs may be released.
    Ended,
    /// The change must be sent to the node.
    Changed,
}

/// The objects that may have changed since they were last sent to the node. Each is listed once, so
/// the size is bounded by the number of the node's objects.
#[derive(Debug, Default)]
pub struct Dirty {
    /// Anything may be different.
    pub everything: bool,
    /// The tasks that may have changed, each with its change.
    pub tasks: BTreeMap<TaskId, TaskChange>,
    /// The volumes that may have changed.
    pub volumes: BTreeSet<VolumeId>,
    /// Deferred tasks, to be checked again.
    pub deferred: BTreeMap<TaskId, TaskChange>,
}

impl Dirty {
    /// Adds other changes. Deferred tasks are checked again.
    pub fn add(&mut self, other: Dirty) {
        self.everything |= other.everything;
        for (task, task_change) in other.tasks.into_iter().chain(other.deferred) {
            let entry = self.tasks.entry(task).or_insert(task_change);
            *entry = task_change.max(*entry);
        }
        self.volumes.extend(other.volumes);
    }

    /// Whether the message for these changes may have a new task. A volume may release a held one.
    pub fn may_start_task(&self, tables: &Tables) -> bool {
        let ids = self.tasks.keys().chain(self.deferred.keys());
        let mut tasks = ids.filter_map(|id| tables.get::<Task>(id));
        self.everything || !self.volumes.is_empty() || tasks.any(|task| is_new(task))
    }

    /// Whether there is nothing to send, apart from deferred tasks.
    pub fn is_empty(&self) -> bool {
        !self.everything && self.tasks.is_empty() && self.volumes.is_empty()
    }
}

/// The queue of one stream of assignments, shared with those who fill it.
#[derive(Debug)]
pub struct AssignmentQueue {
    state: Mutex<State>,
    wake: Notify,
    /// Includes this queue while it has changes.
    waiting: WaitingQueues,
}

#[derive(Debug, Default)]
struct State {
    dirty: Dirty,
    /// Tasks that are queued when they reach a state.
    resends: BTreeMap<TaskId, TaskState>,
    replaced: bool,
}

impl AssignmentQueue {
    /// An empty queue.
    pub fn new(waiting: WaitingQueues) -> AssignmentQueue {
        AssignmentQueue { state: Mutex::default(), wake: Notify::new(), waiting }
    }

    /// Queues a change of a task.
    pub fn task(&self, task: TaskId, task_change: TaskChange) {
        self.change(|dirty| {
            let entry = dirty.tasks.entry(task).or_insert(task_change);
            *entry = task_change.max(*entry);
        });
    }

    /// Queues a task as soon as the store has it in this state or a later one.
    pub fn resend_at(&self, store: &Store, id: TaskId, state: TaskState) {
        self.state.lock().resends.insert(id, state);
        // Its event may have passed already.
        self.task_progressed(id, store.view().get::<Task>(&id).map(|task| &**task));
    }

    /// Notes a task's new state, or its deletion.
    pub fn task_progressed(&self, id: TaskId, stored: Option<&Task>) {
        let mut state = self.state.lock();
        let Some(&awaited) = state.resends.get(&id) else { return };
        if stored.is_some_and(|stored| task::state(stored) < awaited as i32) {
            return;
        }
        state.resends.remove(&id);
        drop(state);
        if stored.is_some_and(|stored| !has_ended(stored)) {
            self.task(id, TaskChange::Changed);
        }
    }

    /// Queues a change of a volume.
    pub fn volume(&self, volume: VolumeId) {
        self.change(|dirty| {
            dirty.volumes.insert(volume);
        });
    }

    /// Records that anything may have changed.
    pub fn everything(&self) {
        self.change(|dirty| *dirty = Dirty { everything: true, ..Dirty::default() });
    }

    /// Marks the queue as replaced by another stream of the session.
    pub fn replaced(&self) {
        self.state.lock().replaced = true;
        self.wake.notify_one();
    }

    /// Whether another stream replaced this one.
    pub fn is_replaced(&self) -> bool {
        self.state.lock().replaced
    }

    /// See [`Dirty::may_start_task`].
    pub fn may_start_task(&self, tables: &Tables) -> bool {
        self.state.lock().dirty.may_start_task(tables)
    }

    /// Takes the changes.
    pub fn take(&self) -> Dirty {
        let dirty = std::mem::take(&mut self.state.lock().dirty);
        if !dirty.is_empty() {
            self.waiting.remove();
        }
        dirty
    }

    /// Waits for changes, or until the stream is replaced. Safe to drop.
    pub async fn woken(&self) {
        loop {
            {
                let state = self.state.lock();
                if state.replaced || !state.dirty.is_empty() {
                    return;
                }
            }
            self.wake.notified().await;
        }
    }

    fn change(&self, change: impl FnOnce(&mut Dirty)) {
        let mut state = self.state.lock();
        if state.dirty.is_empty() {
            self.waiting.add();
        }
        // `everything` includes all single changes.
        if !state.dirty.everything {
            change(&mut state.dirty);
        }
        drop(state);
        self.wake.notify_one();
    }
}

impl Drop for AssignmentQueue {
    fn drop(&mut self) {
        self.take();
    }
}
