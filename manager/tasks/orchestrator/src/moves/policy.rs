//! The limits that a service sets for moves of its tasks.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    settings::ServiceSettings,
    task::{ended_by_itself, is_alive, state},
};
use skep_proto::{
    canary::step_message,
    moves::MAX_UNAVAILABLE_LABEL,
    swarmkit::{Service, Task, TaskState, update_status::UpdateState},
};
use skep_records::ReadResult as _;
use skep_store::Tables;

use super::slot::SlotMove;
use crate::{
    nodes::is_unavailable,
    plan::tasks_by_slot,
    restart::node_of,
    slot::replicas,
    task::Slot,
    unix_micros::UnixMicros,
    update::{UpdatePlan, config},
};

/// Why a task that is to move has not moved yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveWait {
    /// The update replaces the task anyway.
    #[error("its service is being updated")]
    Updating,
    /// Replacing the task would continue the paused update.
    #[error("the update of its service is paused; continue it or roll it back")]
    UpdatePaused,
    /// The limit of concurrent moves is reached.
    #[error("other tasks of its service are moving")]
    OthersMove,
    /// Stopping it would leave fewer than the service may do without.
    #[error("its service is short of {0} other tasks")]
    TasksMissing(usize),
    /// The service can never do without it.
    #[error(
        "its service can do without no task (label {}); with `--update-order start-first`, the new \
         task would start first",
        MAX_UNAVAILABLE_LABEL
    )]
    NoneMayStop,
    /// The task is part of a job, and ends by itself.
    #[error("it is a task of a job, which runs to its end")]
    Job,
    /// The node has it until nothing else is left.
    #[error("it is a task of a global service, which stops last")]
    Global,
    /// The task stays with its data.
    #[error("it is sticky, so it stops last and then waits for this node")]
    Sticky,
    /// The new task is on its way.
    #[error("its new task is {0}")]
    NewTask(String),
    /// The new task did not start.
    #[error("its new task did not start ({0}); trying again soon")]
    Failed(String),
}

/// The rules of a service's updates, as far as they concern moves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MovePolicy {
    /// Whether the new task runs before the old one stops.
    pub start_first: bool,
    /// How many tasks move at a time.
    at_once: usize,
    /// Pause after each move.
    pub delay: Duration,
    /// How long a restarted task must run to count as running.
    monitor: Duration,
}

impl MovePolicy {
    pub(crate) fn of(service: &Service) -> MovePolicy {
        let plan = UpdatePlan::of(service);
        let label = ServiceSettings::of_service(service).max_unavailable.get();
        let replicas = usize::try_from(replicas(service).unwrap_or(0)).unwrap_or(usize::MAX);
        let at_once = label.map_or(plan.parallelism, |share| share.of(replicas));
        MovePolicy {
            start_first: plan.start_first,
            // Start-first, no task is away.
            at_once: if plan.start_first { at_once.max(1) } else { at_once },
            delay: plan.delay,
            monitor: plan.monitor,
        }
    }
}

/// A replicated service, with the slots that its moves concern.
#[derive(Debug)]
pub(crate) struct ServiceMoves {
    policy: MovePolicy,
    update: Option<MoveWait>,
    replicas: usize,
    /// Slots with a running task.
    running: BTreeSet<Slot>,
    /// The slots that can be relied on, because their task has not just been restarted.
    up: BTreeSet<Slot>,
    /// Slots in which a move is under way, or was within the update delay.
    moving: BTreeSet<Slot>,
}

impl ServiceMoves {
    pub(crate) fn of(tables: &Tables, service: &Service, now: UnixMicros) -> ServiceMoves {
        let policy = MovePolicy::of(service);
        let (mut running, mut up, mut moving) =
            <(BTreeSet<_>, BTreeSet<_>, BTreeSet<_>)>::default();
        let slots = service.id.parse().map(|id| tasks_by_slot(tables, id, service));
        for (slot, tasks) in slots.unwrap_or_default() {
            if let Some(since) = tasks.iter().filter_map(|t| running_since(tables, t)).min() {
                running.insert(slot);
                let restarted = tasks.iter().any(|task| ended_by_itself(task));
                if !restarted || !since.is_recent(policy.monitor, now) {
                    up.insert(slot);
                }
            }
            if matches!(SlotMove::of(tables, &tasks, policy.delay, now), SlotMove::Begun { .. }) {
                moving.insert(slot);
            }
        }
        let replicas = usize::try_from(replicas(service).unwrap_or(0)).unwrap_or(usize::MAX);
        ServiceMoves { policy, update: update_wait(tables, service), replicas, running, up, moving }
    }

    /// Checks that the slot's task may begin to move. The error says what it has to wait for.
    pub(crate) fn may_begin(&self, slot: Slot) -> Result<(), MoveWait> {
        if let Some(update) = &self.update {
            return Err(update.clone());
        }
        if !self.policy.start_first {
            self.may_stop(slot)?;
        }
        let others = self.moving.len() - usize::from(self.moving.contains(&slot));
        if others >= self.policy.at_once { Err(MoveWait::OthersMove) } else { Ok(()) }
    }

    /// Whether the task of the slot may stop before its new one runs. What is missing for another
    /// reason than a move keeps every task.
    pub(crate) fn may_stop(&self, slot: Slot) -> Result<(), MoveWait> {
        if let Some(update) = &self.update {
            return Err(update.clone());
        }
        if !self.running.contains(&slot) {
            return Ok(());
        }
        let others = |slots: &BTreeSet<Slot>| slots.len() - usize::from(slots.contains(&slot));
        let away = others(&self.moving.difference(&self.up).copied().collect());
        let missing = self.replicas.saturating_sub(1 + others(&self.up) + away);
        match self.policy.at_once {
            0 => Err(MoveWait::NoneMayStop),
            _ if missing > 0 => Err(MoveWait::TasksMissing(missing)),
            at_once if away >= at_once => Err(MoveWait::OthersMove),
            _ => Ok(()),
        }
    }

    /// Records that a move of the slot has begun.
    pub(crate) fn begin(&mut self, slot: Slot) {
        self.moving.insert(slot);
    }
}

fn update_wait(tables: &Tables, service: &Service) -> Option<MoveWait> {
    // A step may hold for days. Meanwhile each task moves with its own spec.
    let stored =
        tables.get_text::<Service>(&service.id).filter(|stored| step_message(stored).is_some());
    if stored
        .and_then(|stored| skep_records::canary::get(tables, stored).unreadable_as_absent())
        .is_some_and(|canary| canary.is_holding)
    {
        return None;
    }
    match config::state(service) {
        UpdateState::Updating | UpdateState::RollbackStarted => Some(MoveWait::Updating),
        UpdateState::Paused | UpdateState::RollbackPaused => Some(MoveWait::UpdatePaused),
        UpdateState::Unknown | UpdateState::Completed | UpdateState::RollbackCompleted => None,
    }
}

/// Returns since when the task has been running, unless its node is unavailable.
fn running_since(tables: &Tables, task: &Task) -> Option<UnixMicros> {
    let runs = is_alive(task) && state(task) == TaskState::Running as i32;
    let status = task.status.as_ref().filter(|_| runs && !is_unavailable(node_of(task, tables)));
    status.map(UnixMicros::of_status)
}
