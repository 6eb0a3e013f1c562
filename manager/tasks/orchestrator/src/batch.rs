//! From the reconcile state to the next batch of actions, and from their outcomes back to the
//! state.

use skep_proto::ids::ServiceId;

use super::{
    action::{Action, ActionOutcome},
    reconcile_state::{ReconcileState, Wake},
    task::SlotId,
    unix_micros::UnixMicros,
    update::{UpdateAction, UpdateOutcome},
};

/// Actions in one pass. This bounds the delay of new events to some ten proposals, a few tens of
/// milliseconds. A scale-out of 100,000 tasks takes fifty passes.
pub(super) const PASS_ACTIONS_MAX: usize = 2_000;

impl ReconcileState {
    /// Takes the next actions, most urgent first: keeping services up, then scaling them up, then
    /// cleaning up.
    pub(super) fn take(&mut self, now: UnixMicros) -> Vec<Action> {
        // The nodes of sticky slots are recorded before any of their tasks can be deleted.
        if !self.unrecorded.is_empty() {
            return take_first(&mut self.unrecorded, PASS_ACTIONS_MAX)
                .map(Action::RecordNode)
                .collect();
        }
        let mut actions = self.step_updates(now);
        let room = |actions: &Vec<Action>| PASS_ACTIONS_MAX.saturating_sub(actions.len());
        let n = room(&actions);
        actions.extend(take_first(&mut self.touched, n).map(Action::Reconcile));
        let n = room(&actions);
        actions.extend(take_first(&mut self.left, n).map(Action::EndLeaving));
        let n = room(&actions).min(self.moves.actions.len());
        actions.extend(self.moves.actions.drain(..n));
        let n = room(&actions);
        actions.extend(take_first(&mut self.orphan_tasks, n).map(Action::Retire));
        let n = room(&actions);
        self.take_queued(n, &mut actions);
        let n = room(&actions);
        actions.extend(take_first(&mut self.deletable, n).map(Action::Delete));
        let n = room(&actions);
        actions.extend(take_first(&mut self.prunable, n).map(Action::Prune));
        actions
    }

    /// Advances the updates. Slots are queued; status reports come at once.
    fn step_updates(&mut self, now: UnixMicros) -> Vec<Action> {
        let mut reports = Vec::new();
        for service in std::mem::take(&mut self.due_updates) {
            let Some(known) = self.services.get_mut(&service) else { continue };
            let Some(update) = &mut known.update else { continue };
            let (actions, wake) = update.step(now);
            let version = update.version;
            for action in actions {
                match action {
                    UpdateAction::Begin(slot) => known.begin.push_back(slot),
                    UpdateAction::Report(outcome) => {
                        reports.push(Action::Report { service, version, outcome });
                    }
                }
            }
            if known.is_busy() {
                self.busy.insert(service);
            }
            if let Some(at) = wake {
                self.wake_at(at, Wake::Update(service));
            }
        }
        reports
    }

    /// Takes queued slots, an equal share for each service, so that a large service does not delay
    /// a small one.
    fn take_queued(&mut self, mut room: usize, actions: &mut Vec<Action>) {
        let mut services_left = self.busy.len();
        let ReconcileState { busy, services, .. } = self;
        busy.retain(|&service| {
            let Some(known) = services.get_mut(&service) else { return false };
            let share = room.div_ceil(services_left.max(1)).min(room);
            let before = actions.len();
            let start_first = known.update.as_ref().is_some_and(|u| u.plan.start_first);
            let at = |slot| SlotId { service, slot };
            let left = |actions: &Vec<Action>| share - (actions.len() - before);
            let version = known.update.as_ref().and_then(|update| update.version);
            // Canaries go before others come.
            let n = left(actions).min(known.vacate.len());
            actions.extend(known.vacate.drain(..n).map(|slot| Action::Vacate(at(slot))));
            let n = left(actions).min(known.revert.len());
            actions.extend(known.revert.drain(..n).map(|slot| Action::Revert(at(slot))));
            let n = left(actions).min(known.begin.len());
            actions.extend(known.begin.drain(..n).map(|slot| Action::Replace {
                at: at(slot),
                version,
                start_first,
            }));
            let n = left(actions).min(known.fill.len());
            actions.extend(known.fill.drain(..n).map(|slot| Action::Fill(at(slot))));
            room -= actions.len() - before;
            services_left -= 1;
            known.is_busy()
        });
    }

    /// Records the outcome of an action.
    pub(super) fn record(&mut self, action: &Action, outcome: ActionOutcome, now: UnixMicros) {
        match *action {
            Action::Reconcile(at) => {
                self.record_slot(at, &outcome);
                if !outcome.in_progress {
                    self.settle(at);
                }
            }
            Action::Move { at, .. } | Action::GiveUpMove(at) => self.record_step(at, &outcome),
            Action::Replace { at, .. } => {
                self.record_step(at, &outcome);
                if let Some(update) =
                    self.services.get_mut(&at.service).and_then(|k| k.update.as_mut())
                {
                    update.began(at.slot, outcome.begun, now);
                    self.due_updates.insert(at.service);
                }
                // The start of one that was there before may be due already.
                self.touched.extend((outcome.in_progress && !outcome.created).then_some(at));
            }
            Action::Revert(at) => {
                self.record_slot(at, &outcome);
                self.touched.insert(at);
            }
            Action::Fill(at) => {
                self.prunable.extend(outcome.grown.then_some(at));
                self.touched.extend(outcome.in_progress.then_some(at));
            }
            Action::Vacate(at) => {
                self.settle(at);
                if outcome.more
                    && let Some(known) = self.services.get_mut(&at.service)
                {
                    known.vacate.push_back(at.slot);
                    self.busy.insert(at.service);
                }
            }
            Action::Report { service, outcome, .. } => self.record_report(service, outcome),
            Action::Prune(at) => {
                self.prunable.extend(outcome.more.then_some(at));
                if outcome.overfull {
                    self.overfull.insert(at);
                } else {
                    self.overfull.remove(&at);
                }
            }
            Action::RecordNode(_)
            | Action::EndLeaving(_)
            | Action::EndDrain { .. }
            | Action::Retire(_)
            | Action::Delete(_) => {}
        }
    }

    /// Records the outcome of one step of a move or an update. A step knows only its own part, so
    /// it takes a reconciliation to tell whether the whole slot has settled.
    fn record_step(&mut self, at: SlotId, outcome: &ActionOutcome) {
        self.record_slot(at, outcome);
        self.touched.extend((!outcome.in_progress && self.in_progress.contains(&at)).then_some(at));
    }

    fn record_slot(&mut self, at: SlotId, outcome: &ActionOutcome) {
        let Some(known) = self.services.get_mut(&at.service) else { return };
        match (&mut known.update, outcome.moved) {
            (Some(update), Some(to)) => update.moved(at.slot, to),
            (Some(_), None) => known.overlooked |= outcome.stale,
            (None, _) if outcome.stale => {
                self.dirty.insert(at.service);
            }
            (None, _) => {}
        }
        if outcome.vacant && !known.job {
            self.dirty.insert(at.service);
        }
        if let Some(when) = outcome.recheck_at {
            self.wake_at(when, Wake::Slot(at));
        }
        self.in_progress.extend(outcome.in_progress.then_some(at));
        self.prunable.extend(outcome.grown.then_some(at));
        self.touched.extend(outcome.more.then_some(at));
    }

    fn settle(&mut self, at: SlotId) {
        if self.in_progress.remove(&at) && self.overfull.contains(&at) {
            self.prunable.insert(at);
        }
    }

    fn record_report(&mut self, service: ServiceId, outcome: UpdateOutcome) {
        if outcome == UpdateOutcome::Started {
            return;
        }
        // Their last good tasks may not be needed any more.
        self.prunable.extend(self.overfull.iter().filter(|at| at.service == service));
        let Some(known) = self.services.get_mut(&service) else { return };
        known.update = None;
        known.begin.clear();
        if std::mem::take(&mut known.overlooked) && outcome == UpdateOutcome::Completed {
            self.dirty.insert(service);
        }
    }
}

fn take_first<T: Ord + Copy>(
    set: &mut std::collections::BTreeSet<T>,
    count: usize,
) -> impl Iterator<Item = T> {
    let rest = match set.iter().nth(count).copied() {
        Some(first) => set.split_off(&first),
        None => Default::default(),
    };
    std::mem::replace(set, rest).into_iter()
}
