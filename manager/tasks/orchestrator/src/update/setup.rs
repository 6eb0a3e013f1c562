//! Builds an update from the store, also one that an earlier leader began. The progress is derived
//! from the versions and timestamps of the tasks: which slots are updated, which new tasks are
//! still monitored, and how many failed.

use std::sync::Arc;

use skep_objects::{
    service::readiness::awaited_port,
    task::{
        ended_by_itself, is_wanted,
        task_end::{has_exited, run_time},
    },
};
use skep_proto::{
    moves::TaskMove,
    swarmkit::{Service, Task, TaskState, update_status::UpdateState},
};
use skep_store::Tables;

use super::{
    UpdatePlan,
    config::{is_paused, state},
    machine::Update,
};
use crate::{
    dirty::is_dirty,
    occupants::{
        awaits_rollback, has_containers_of, has_no_attempt_left, is_failing, is_starting, occupants,
    },
    restart::node_of,
    task::Slot,
    unix_micros::UnixMicros,
};

/// Collects the outdated slots; see [`UpdateSetup::update`].
pub(in super::super) struct UpdateSetup<'a> {
    tables: &'a Tables,
    service: &'a Service,
    now: UnixMicros,
    update: Update,
    /// Outdated slots. Those without a running task come first, because updating them costs
    /// nothing.
    dirty: Vec<(Cost, Slot)>,
    /// Slots in which an earlier update to the same containers has no running task yet. They come
    /// first, so that scaling or a repeated update does not stop another task.
    unfinished: Vec<Slot>,
    /// Slots that have returned to their last good spec, because these containers failed there.
    returned: Vec<Slot>,
    /// A slot that scaling has added. A failed revision is tried there first, and stops nothing.
    added: Option<Slot>,
    /// When the update originally began, if it is being resumed.
    resumed_from: Option<UnixMicros>,
}

/// The cost of updating a slot; lower ones first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cost {
    /// The slot is new.
    Added,
    /// The slot is partly updated.
    InProgress,
    /// No task runs in the slot.
    Idle,
    /// A task runs there.
    Running,
}

impl<'a> UpdateSetup<'a> {
    /// Starts from the current state of a service.
    pub(in super::super) fn new(
        tables: &'a Tables,
        service: &'a Service,
        now: UnixMicros,
    ) -> UpdateSetup<'a> {
        let is_in_progress =
            matches!(state(service), UpdateState::Updating | UpdateState::RollbackStarted);
        let started = service.update_status.as_ref().and_then(|status| status.started_at);
        let update = Update::new(
            service.spec_version,
            UpdatePlan::of(service),
            service.update_status.is_none(),
        );
        let resumed_from = is_in_progress.then(|| started.unwrap_or_default().into());
        UpdateSetup {
            tables,
            service,
            now,
            update,
            dirty: Vec::new(),
            unfinished: Vec::new(),
            returned: Vec::new(),
            added: None,
            resumed_from,
        }
    }

    /// Adds a slot with all its tasks, oldest first.
    pub(in super::super) fn add_slot(&mut self, slot: Slot, tasks: &[&Arc<Task>]) {
        let mut occupants = occupants(self.service, tasks);
        // A task that moves is replaced by one of the same spec, which is no matter of the update.
        if occupants.len() > 1 && occupants.iter().all(|task| !self.is_dirty(task)) {
            occupants.retain(|task| TaskMove::planned(task).is_none());
        }
        let clean = occupants.iter().rev().find(|t| !self.is_dirty(t));
        match (&occupants[..], clean) {
            ([], _) if awaits_rollback(self.service, tasks) => self.dirty.push((Cost::Idle, slot)),
            ([], _) | ([_], Some(_)) if self.is_unfinished(tasks) => {
                if is_failing(self.service, self.without_unproven(tasks)) {
                    self.update.retry(slot);
                }
                self.unfinished.push(slot);
            }
            ([], _) => {}
            ([_], Some(_)) if tasks.iter().all(|task| self.has_made(task)) => self.add_empty(slot),
            ([_], Some(clean)) => self.moved(slot, clean, tasks),
            ([_], None) if has_no_attempt_left(self.service, tasks) => {}
            (_, None) if self.has_failed_before(tasks) => {
                self.returned.push(slot);
                self.dirty.push((Cost::InProgress, slot));
            }
            (_, clean) => {
                let runs = |t: &&&Arc<Task>| {
                    is_wanted(t) && skep_objects::task::state(t) == TaskState::Running as i32
                };
                let cost = match (clean, occupants.iter().any(|t| runs(&t))) {
                    (Some(_), _) => Cost::InProgress,
                    (None, false) => Cost::Idle,
                    (None, true) => Cost::Running,
                };
                self.dirty.push((cost, slot));
            }
        }
    }

    /// Adds a slot that gets its task without the update, which is to monitor it.
    pub(in super::super) fn add_new_slot(&mut self, slot: Slot) {
        self.dirty.push((Cost::Idle, slot));
    }

    /// Adds a slot that had no task when the update began.
    pub(in super::super) fn add_empty(&mut self, slot: Slot) {
        self.added.get_or_insert(slot);
    }

    /// Builds the update. Returns `None` if there is nothing to do, or the update is paused.
    pub(in super::super) fn update(mut self) -> Option<Update> {
        if is_paused(self.service) || (self.dirty.is_empty() && self.resumed_from.is_none()) {
            return None;
        }
        if !self.dirty.is_empty() || state(self.service) == UpdateState::Updating {
            self.dirty.extend(self.unfinished.iter().map(|slot| (Cost::InProgress, *slot)));
        }
        match self.added {
            Some(slot) if !self.returned.is_empty() => {
                self.update.retry(slot);
                self.dirty.push((Cost::Added, slot));
            }
            _ => self.returned.iter().for_each(|slot| self.update.retry(*slot)),
        }
        self.dirty.sort_unstable();
        self.update.enqueue(self.dirty.into_iter().map(|(_, slot)| slot));
        Some(self.update)
    }

    /// Whether an earlier update has given the slot the new containers, and they fail or are still
    /// starting.
    fn is_unfinished(&self, tasks: &[&Arc<Task>]) -> bool {
        if is_failing(self.service, self.without_unproven(tasks)) {
            return !tasks.iter().any(|task| self.has_made(task) && ended_by_itself(task));
        }
        matches!(tasks, [.., old, new] if is_starting(new) && !self.has_made(new) && self.is_dirty(old))
    }

    /// Whether the slot has returned to its last good spec, because the new containers failed.
    fn has_failed_before(&self, tasks: &[&Arc<Task>]) -> bool {
        tasks.iter().any(|task| {
            has_exited(task)
                && run_time(task, self.now.into()) <= self.update.plan.monitor
                && has_containers_of(self.service, task)
                && !self.has_made(task)
        })
    }

    /// Returns the tasks without the last one if that has only just started, because even a task in
    /// a crash loop runs briefly.
    fn without_unproven<'t, 'v>(&self, tasks: &'t [&'v Arc<Task>]) -> &'t [&'v Arc<Task>] {
        let has_just_started = |task: &Task| {
            task.status.as_ref().is_some_and(|status| {
                status.state() == TaskState::Running
                    && UnixMicros::of_status(status).is_recent(self.update.plan.monitor, self.now)
            })
        };
        match tasks {
            [earlier @ .., last] if has_just_started(last) => earlier,
            _ => tasks,
        }
    }

    /// Whether this update has made the task, before it was resumed.
    fn has_made(&self, task: &Task) -> bool {
        task.spec_version == self.service.spec_version
            && self.resumed_from.is_some_and(|started| UnixMicros::created(task) >= started)
    }

    /// Adds an up-to-date slot. If this update brought it there, its task may still be monitored.
    fn moved(&mut self, slot: Slot, clean: &Task, tasks: &[&Arc<Task>]) {
        let from_elsewhere = tasks.iter().any(|task| task.spec_version != clean.spec_version);
        if !self.has_made(clean) || !from_elsewhere || !is_wanted(clean) {
            return;
        }
        let status = clean.status.as_ref();
        let running = status
            .filter(|status| status.state >= TaskState::Running as i32)
            .filter(|_| awaited_port(clean).is_none())
            .map(UnixMicros::of_status);
        let failed = tasks
            .iter()
            .find(|task| self.has_made(task))
            .filter(|first| first.id != clean.id && self.failed_early(first))
            .and_then(|first| skep_objects::task::id(first));
        if let Some(id) = skep_objects::task::id(clean) {
            self.update.resume(slot, id, running, self.now);
        }
        if let Some(task) = failed {
            self.update.resume_failed(task);
        }
    }

    /// Whether the task ended by itself within the monitor time. When it started to run is unknown,
    /// so the time since its creation counts.
    fn failed_early(&self, task: &Task) -> bool {
        let ended = task.status.as_ref().map(UnixMicros::of_status).unwrap_or_default();
        let lived = ended.since(UnixMicros::created(task));
        has_exited(task) && lived <= self.update.plan.monitor
    }

    fn is_dirty(&self, task: &Task) -> bool {
        is_dirty(self.service, task, node_of(task, self.tables))
    }
}
