//! The two steps of a stop-first replacement: the new task is prepared while the old one runs, and
//! only then is the old one stopped. So a slow pull costs no downtime, and a failed one no task.

use std::{sync::Arc, time::Duration};

use rand::Rng;
use skep_objects::{
    service::{readiness::is_ready, update_phase::UpdatePhase},
    settings::ServiceSettings,
    task::{
        id, state,
        successor::{REPLACES_LABEL, mark, predecessor},
    },
};
use skep_proto::swarmkit::{Task, TaskState};

use super::{
    change::Change,
    dirty::is_dirty,
    restart::{Start, start},
    slot::{Decision, SlotState, is_being_prepared},
    unix_micros::UnixMicros,
};

/// How long a successor waits for an address in a full network, before it gets the old task's.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(10);

impl<'a> SlotState<'a> {
    /// Returns the wanted task that keeps running until its successor is prepared, or `None` if all
    /// stop at once.
    pub(super) fn task_to_keep(&self, wanted: &[&'a Arc<Task>]) -> Option<&'a Arc<Task>> {
        let serves = |task: &&Arc<Task>| {
            is_ready(task) && !self.is_failed(task) && !self.has_lost_its_node(task)
        };
        let restarting = || {
            let good = self.last_good()?;
            wanted.iter().copied().rfind(|task| !self.is_failed(task) && good.includes(task))
        };
        let serving = wanted.iter().copied().rfind(serves).or_else(restarting);
        serving.filter(|_| ServiceSettings::of_service(self.service).prepares_first())
    }

    /// Creates the task that replaces `old` when it is prepared.
    pub(super) fn create_successor(
        &self,
        old: &Task,
        rng: &mut dyn Rng,
        decision: &mut Decision,
    ) -> Arc<Task> {
        let mut task = self.new_task(rng);
        mark(&mut task, old);
        if uses_addresses(old) {
            decision.again(UnixMicros::from(self.now).after(ADDRESS_TIMEOUT));
        }
        decision.in_progress = true;
        decision.changes.push(Change::Create(Box::new(task.clone())));
        Arc::new(task)
    }

    /// Stops the old task when the new one of an update or a move is prepared. The new one then
    /// waits like any other. `present` are the wanted tasks of the slot that have not failed.
    pub(super) fn take_over(
        &self,
        new: &Arc<Task>,
        present: &[&Arc<Task>],
        started: UnixMicros,
        decision: &mut Decision,
    ) {
        decision.in_progress = true;

        let is_successor = predecessor(new).is_some();
        let old: Vec<_> = present.iter().filter(|task| task.id != new.id).collect();
        let may_stop = match old.last() {
            None => true,
            Some(old) if is_successor => self.may_stop_for(new, old, started, decision),
            Some(old) => {
                (state(new) >= TaskState::Ready as i32 || self.needs_volume_of(new, old, decision))
                    && self.may_stop_for_move(decision)
            }
        };
        if !may_stop {
            return;
        }

        if is_successor && !old.is_empty() && self.has_failed_update(new) {
            return decision.desire(new, TaskState::Shutdown);
        }

        old.into_iter().for_each(|old| decision.desire(old, TaskState::Shutdown));
        if is_being_prepared(new) {
            return;
        }

        decision.desire(new, TaskState::Ready);
        if is_successor {
            decision.changes.extend(id(new).map(|id| Change::Label(id, REPLACES_LABEL, None)));
        }
    }

    /// Whether the task belongs to an update that a failure has paused. Such an update stops no
    /// running task until the operator resumes it, also if the missing image appears.
    pub(super) fn has_failed_update(&self, task: &Task) -> bool {
        UpdatePhase::of(self.service).has_failed() && !is_dirty(self.service, task, None)
    }

    /// Returns whether `old` may stop for its successor `new`. Normally `new` must be prepared, and
    /// its restart delay over. `old` stops earlier if the service does not prepare first, or if
    /// `new` needs its volume or has waited too long for its addresses.
    fn may_stop_for(
        &self,
        new: &Task,
        old: &Task,
        started: UnixMicros,
        decision: &mut Decision,
    ) -> bool {
        let now = UnixMicros::from(self.now);
        if !ServiceSettings::of_service(self.service).prepares_first()
            || self.needs_volume_of(new, old, decision)
        {
            return true;
        }
        if state(new) == TaskState::New as i32 && needs_addresses_of(new, old) {
            let has_error = new.status.as_ref().is_some_and(|status| !status.err.is_empty());
            if has_error && !UnixMicros::created(new).is_recent(ADDRESS_TIMEOUT, now) {
                return true;
            }
            decision.again(now.next_second());
        }
        if state(new) < TaskState::Ready as i32 {
            return false;
        }
        // After a failed attempt, the old task also runs through the restart delay.
        match start(new, &self.others(new), self.tables, now, started) {
            Start::At(due) => {
                decision.again(due);
                false
            }
            Start::Now | Start::AfterStop(_) => true,
        }
    }
}

fn uses_addresses(task: &Task) -> bool {
    !task.networks.is_empty()
}

/// Whether `old` has an address in each network in which `new` needs one.
fn needs_addresses_of(new: &Task, old: &Task) -> bool {
    let networks = |task: &Task| task.spec.as_ref().map(|spec| spec.networks.clone());
    let ports = |task: &Task| task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.clone());
    uses_addresses(old) && networks(new) == networks(old) && ports(new) == ports(old)
}
