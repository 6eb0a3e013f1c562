//! The state machine of an update, without a store or a clock. Its input are events of tasks and
//! the time; its output are the next slots to update, and the result.
//!
//! A slot is *in change* from its start until the new task runs or has failed, and the delay after
//! that is over. At most `parallelism` slots are in change. Each new task is monitored from the
//! moment it runs; one that ends within the monitor time is a failure. After the last slot one more
//! monitor time passes before the update is complete.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use skep_proto::{
    ids::TaskId,
    swarmkit::{Service, Version, update_config::FailureAction},
};

use super::{UpdateOutcome, UpdatePlan};
use crate::{task::Slot, unix_micros::UnixMicros};

/// An action that an update asks the orchestrator to take.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum UpdateAction {
    /// Bring this slot to the new spec; the answer comes with [`Update::began`].
    Begin(Slot),
    /// Write down how the update ended, or that it has begun.
    Report(UpdateOutcome),
}

/// The task that an update has given a slot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct NewTask {
    pub id: TaskId,
    /// `None` if it does not run yet.
    pub running_since: Option<UnixMicros>,
}

/// The state of a slot that is being updated.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// The slot's update was requested.
    Begun,
    /// The update waits for this new task to start.
    Starting(TaskId),
    /// The update's delay is running.
    Resting,
}

/// A new task.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Watched {
    slot: Slot,
    /// The time since which the task has been running, or `None` if it has not started.
    running: Option<UnixMicros>,
}

/// One update of one service.
#[derive(Clone, Debug)]
pub(crate) struct Update {
    /// The spec that it leads to.
    pub version: Option<Version>,
    /// The update's configuration.
    pub plan: UpdatePlan,
    /// The start of the update has to be reported.
    announce: bool,
    queue: VecDeque<Slot>,
    /// Slots in which these containers have failed before. No other slot begins until their tasks
    /// have run for the monitor time.
    retried: BTreeSet<Slot>,
    in_change: BTreeMap<Slot, Phase>,
    /// The slots that wait out the update's delay, each with the time at which it ends.
    resting: BTreeSet<(UnixMicros, Slot)>,
    watched: BTreeMap<TaskId, Watched>,
    /// The tasks that are being monitored, each with the time at which that ends.
    proving: BTreeSet<(UnixMicros, TaskId)>,
    /// All slots that the update moves.
    total: usize,
    failures: usize,
    /// The last task that failed, until it was judged.
    failed: Option<TaskId>,
    /// When the last slot was done.
    done: Option<UnixMicros>,
    /// The result was returned.
    ended: bool,
}

impl Update {
    /// Creates an update to this version of the spec. `announce` means that its start must be
    /// reported.
    pub(super) fn new(version: Option<Version>, plan: UpdatePlan, announce: bool) -> Update {
        Update {
            version,
            plan,
            announce,
            total: 0,
            queue: VecDeque::new(),
            retried: BTreeSet::new(),
            in_change: BTreeMap::new(),
            resting: BTreeSet::new(),
            watched: BTreeMap::new(),
            proving: BTreeSet::new(),
            failures: 0,
            failed: None,
            done: None,
            ended: false,
        }
    }

    /// Queues the slots, in this order. Without any slot the update completes at once.
    pub(super) fn enqueue(&mut self, slots: impl Iterator<Item = Slot>) {
        self.queue.extend(slots);
        self.total += self.queue.len();
        if self.total == 0 {
            self.done = Some(UnixMicros::default());
        }
    }

    /// Notes that these containers have failed in the slot before.
    pub(super) fn retry(&mut self, slot: Slot) {
        if !self.plan.rollback && self.plan.action != FailureAction::Continue {
            self.retried.insert(slot);
        }
    }

    /// Restores a slot that an earlier leader updated: its new task, and since when that runs.
    pub(super) fn resume(
        &mut self,
        slot: Slot,
        task: TaskId,
        running: Option<UnixMicros>,
        now: UnixMicros,
    ) {
        self.total += 1;
        // The earlier leader's clock may have been ahead.
        let running = running.map(|since| since.min(now));
        self.watch(task, slot, running);
        match running {
            None => {
                self.in_change.insert(slot, Phase::Starting(task));
            }
            Some(since) => {
                let rested = since.after(self.plan.delay);
                self.done = self.done.max(Some(rested));
                if rested > now {
                    self.rest_until(slot, rested);
                }
            }
        }
    }

    /// Restores a failure from an earlier leader.
    pub(super) fn resume_failed(&mut self, task: TaskId) {
        self.failures += 1;
        self.failed = Some(task);
    }

    /// Returns the actions that are due, and the latest time for the next call.
    pub(crate) fn step(&mut self, now: UnixMicros) -> (Vec<UpdateAction>, Option<UnixMicros>) {
        let mut actions = Vec::new();
        if self.ended {
            return (actions, None);
        }

        if std::mem::take(&mut self.announce) {
            actions.push(UpdateAction::Report(UpdateOutcome::Started));
        }
        if let Some(outcome) = self.judge() {
            self.ended = true;
            actions.push(UpdateAction::Report(outcome));
            return (actions, None);
        }

        // Begin as many slots as the parallelism allows.
        self.let_go(now);
        let monitor = self.plan.monitor;
        while self.in_change.len() < self.plan.parallelism
            && !self.waits_for_retries()
            && let Some(slot) = self.queue.pop_front()
        {
            self.in_change.insert(slot, Phase::Begun);
            actions.push(UpdateAction::Begin(slot));
        }
        if !self.queue.is_empty() || !self.in_change.is_empty() {
            return (actions, self.resting.first().map(|(until, _)| *until));
        }

        // All slots are updated. Watch for failures during the monitor time before completing.
        let over = self.done.get_or_insert(now).after(monitor);
        if over > now {
            return (actions, Some(over));
        }

        self.ended = true;
        actions.push(UpdateAction::Report(UpdateOutcome::Completed));
        (actions, None)
    }

    /// Records that the update of a slot has begun with `task`. `None` means that nothing had to be
    /// done.
    pub(crate) fn began(&mut self, slot: Slot, task: Option<NewTask>, now: UnixMicros) {
        match task {
            None => self.leave(slot, now),
            Some(NewTask { id, running_since: running }) => {
                self.watch(id, slot, running);
                match running {
                    None => {
                        self.in_change.insert(slot, Phase::Starting(id));
                    }
                    Some(_) => self.rest(slot, now),
                }
            }
        }
    }

    /// Handles an event of a monitored task.
    pub(crate) fn task_changed(&mut self, task: TaskId, event: TaskEvent, now: UnixMicros) {
        let Some(&Watched { slot, running }) = self.watched.get(&task) else { return };
        match (event, running) {
            (TaskEvent::Running, None) => {
                self.watch(task, slot, Some(now));
                self.finish(slot, task, now);
            }
            (TaskEvent::Running, Some(_)) => {}
            (TaskEvent::Ended, running) => {
                self.watched.remove(&task);
                let monitor = self.plan.monitor;
                if running.is_none_or(|since| now.since(since) <= monitor)
                    && self.plan.action != FailureAction::Continue
                {
                    self.failures += 1;
                    self.failed = Some(task);
                }
                self.finish(slot, task, now);
            }
            // The slot has its turn again, so that its next task is monitored.
            (TaskEvent::Interrupted, _) => {
                self.watched.remove(&task);
                self.in_change.remove(&slot);
                self.queue.push_front(slot);
            }
            (TaskEvent::Stopped, _) => {
                self.watched.remove(&task);
                self.finish(slot, task, now);
            }
        }
    }

    /// Tracks the task `to` in place of the slot's starting task, which was moved to another node.
    pub(crate) fn moved(&mut self, slot: Slot, to: TaskId) {
        if let Some(phase @ Phase::Starting(_)) = self.in_change.get_mut(&slot) {
            let Phase::Starting(from) = std::mem::replace(phase, Phase::Starting(to)) else {
                return;
            };
            self.watched.remove(&from);
            self.watch(to, slot, None);
        }
    }

    /// Returns whether this update still matches the service's spec version and update
    /// configuration.
    pub(crate) fn leads_to(&self, service: &Service) -> bool {
        self.version == service.spec_version && self.plan == UpdatePlan::of(service)
    }

    /// Returns whether the task is one of the new tasks that this update watches for failure.
    pub(crate) fn watches(&self, task: TaskId) -> bool {
        self.watched.contains_key(&task)
    }

    /// Returns the new tasks that are not running yet.
    pub(crate) fn starting(&self) -> Vec<TaskId> {
        let starting = |phase: &Phase| match phase {
            Phase::Starting(task) => Some(*task),
            Phase::Begun | Phase::Resting => None,
        };
        self.in_change.values().filter_map(starting).collect()
    }

    fn waits_for_retries(&self) -> bool {
        !self.retried.is_empty()
            && self.queue.front().is_some_and(|next| !self.retried.contains(next))
            && self.in_change.keys().any(|slot| self.retried.contains(slot))
    }

    /// Ends the slot's turn if the slot was waiting for this task to start.
    fn finish(&mut self, slot: Slot, task: TaskId, now: UnixMicros) {
        if self.in_change.get(&slot) == Some(&Phase::Starting(task)) {
            self.rest(slot, now);
        }
    }

    fn rest(&mut self, slot: Slot, now: UnixMicros) {
        let until = now.after(self.plan.delay);
        self.done = self.done.max(Some(until));
        let is_proof = self.retried.contains(&slot)
            && self.queue.front().is_some_and(|next| !self.retried.contains(next));
        self.rest_until(
            slot,
            if is_proof { until.max(now.after(self.plan.monitor)) } else { until },
        );
    }

    fn rest_until(&mut self, slot: Slot, until: UnixMicros) {
        self.in_change.insert(slot, Phase::Resting);
        self.resting.insert((until, slot));
    }

    fn watch(&mut self, task: TaskId, slot: Slot, running: Option<UnixMicros>) {
        self.watched.insert(task, Watched { slot, running });
        self.proving.extend(running.map(|since| (since.after(self.plan.monitor), task)));
    }

    /// Removes slots whose delay is over, and tasks whose monitor time is.
    fn let_go(&mut self, now: UnixMicros) {
        while let Some((until, slot)) = self.resting.first().copied()
            && until <= now
        {
            self.resting.pop_first();
            if self.in_change.get(&slot) == Some(&Phase::Resting) {
                self.in_change.remove(&slot);
            }
        }
        while let Some((until, task)) = self.proving.first().copied()
            && until < now
        {
            self.proving.pop_first();
            self.watched.remove(&task);
        }
    }

    fn leave(&mut self, slot: Slot, now: UnixMicros) {
        self.done = self.done.max(Some(now));
        self.in_change.remove(&slot);
    }

    /// Returns the outcome of the update if its failures exceed the allowed ratio.
    fn judge(&mut self) -> Option<UpdateOutcome> {
        let task = self.failed.take()?;
        let ratio = self.failures as f32 / self.total.max(1) as f32;
        if ratio <= self.plan.max_failure_ratio {
            return None;
        }
        match (self.plan.action, self.plan.rollback) {
            (FailureAction::Continue, _) => None,
            (FailureAction::Pause, _) => Some(UpdateOutcome::Paused(task)),
            (FailureAction::Rollback, false) => Some(UpdateOutcome::RolledBack(task)),
            // A rollback cannot be rolled back.
            (FailureAction::Rollback, true) => Some(UpdateOutcome::RollbackPaused(task)),
        }
    }
}

/// An event of a monitored task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskEvent {
    /// The task is running.
    Running,
    /// The task ended by itself.
    Ended,
    /// The task ended while its node was away, which says nothing about the new spec.
    Interrupted,
    /// The task was stopped or removed.
    Stopped,
}
