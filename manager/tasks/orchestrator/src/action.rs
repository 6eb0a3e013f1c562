//! The orchestrator's writes. Each action reads the head of the store again and does what is right
//! now, not what was right when it was queued.

use prost::Message;
use rand::Rng;
use skep_allocator::AllocationCache;
use skep_objects::{
    service::{cron::as_job, readiness::awaited_port},
    task::{state, task_source::TaskSource},
};
use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    moves::MoveReason,
    swarmkit::{Service, Task, TaskState, Version, node_spec::Availability},
};
use skep_records::{RecordError, canary::is_in_progress as has_canary, job_schedule::is_idle};
use skep_store::{PROPOSAL_BYTES_MAX, Tx};

use super::{
    canary::{SlotService, service_at},
    change::{Change, make},
    job_run::retired_state,
    leaving,
    moves::write as moves,
    reaper::{is_deletable, is_full, prune},
    slot::{Decision, Replacement, SlotState, is_current_run},
    sticky,
    task::SlotId,
    unix_micros::UnixMicros,
    update::{UpdateOutcome, machine::NewTask, report},
};

/// Size of the tasks that one part changes or deletes of a slot with a long history, in bytes; the
/// rest follows in the next part. One more task, of the largest size that a spec may have, still
/// fits into a proposal.
const ACTION_BYTES_MAX: usize = PROPOSAL_BYTES_MAX / 2;

/// One atomic part of a batch.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    /// Look after a slot.
    Reconcile(SlotId),
    /// Record the node of a sticky slot, or free one that is not sticky any more.
    RecordNode(SlotId),
    /// Bring a slot to this version of its service's spec, if that is still the present one.
    Replace { at: SlotId, version: Option<Version>, start_first: bool },
    /// Bring a slot back to the stable spec of a canary update.
    Revert(SlotId),
    /// Let the engine stop a task that was leaving.
    EndLeaving(TaskId),
    /// Begin to move a slot's task to another node.
    Move { at: SlotId, reason: MoveReason },
    /// Leave a slot's task where it is.
    GiveUpMove(SlotId),
    /// End the emptying of a node.
    EndDrain { node: NodeId, availability: Availability },
    /// Put a task into a slot.
    Fill(SlotId),
    /// Remove all tasks of a slot.
    Vacate(SlotId),
    /// Write down how an update fares.
    Report { service: ServiceId, version: Option<Version>, outcome: UpdateOutcome },
    /// Remove a task whose service, or run of a job, is gone.
    Retire(TaskId),
    /// Delete a task that is no longer needed.
    Delete(TaskId),
    /// Delete the oldest tasks of a slot beyond the history limit.
    Prune(SlotId),
}

impl Action {
    /// Returns the service that the action concerns, if it names one.
    pub(super) fn service(&self) -> Option<ServiceId> {
        match self {
            Action::Reconcile(at)
            | Action::RecordNode(at)
            | Action::Revert(at)
            | Action::Fill(at)
            | Action::Vacate(at)
            | Action::Prune(at) => Some(at.service),
            Action::Replace { at, .. } | Action::Move { at, .. } | Action::GiveUpMove(at) => {
                Some(at.service)
            }
            Action::Report { service, .. } => Some(*service),
            Action::EndDrain { .. }
            | Action::EndLeaving(_)
            | Action::Retire(_)
            | Action::Delete(_) => None,
        }
    }
}

/// The result of an action.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ActionOutcome {
    /// When to reconcile the slot again at the latest.
    pub recheck_at: Option<UnixMicros>,
    /// A transition is in progress in the slot.
    pub in_progress: bool,
    /// Nothing holds the slot.
    pub vacant: bool,
    /// The slot is not on its service's spec.
    pub stale: bool,
    /// The new task, if it replaces one that did not fail.
    pub moved: Option<TaskId>,
    /// The new task of an updated slot.
    pub begun: Option<NewTask>,
    /// A task was created in the slot.
    pub created: bool,
    /// The new task may have taken the slot over the history limit.
    pub grown: bool,
    /// The slot has more tasks than are kept.
    pub overfull: bool,
    /// The action was too large for one transaction, and must be repeated.
    pub more: bool,
}

/// Applies one action. `started` is when this orchestrator started.
pub(super) fn apply(
    tx: &mut Tx,
    cache: &AllocationCache,
    action: &Action,
    started: UnixMicros,
    rng: &mut dyn Rng,
) -> Result<ActionOutcome, RecordError> {
    match action {
        Action::Reconcile(at) => reconcile(tx, cache, *at, started, rng),
        Action::RecordNode(at) => {
            if let Some(service) = tx.get::<Service>(&at.service).cloned() {
                sticky::record(tx, TaskSource::current(&service), *at)?;
                sticky::unpin_if_turned_off(tx, &service, *at)?;
            }
            Ok(ActionOutcome::default())
        }
        Action::Replace { at, version, start_first } => {
            let service =
                tx.get::<Service>(&at.service).filter(|service| service.spec_version == *version);
            replace(tx, cache, service.map(SlotService::current), *at, *start_first, rng)
        }
        Action::Revert(at) => {
            let service = tx.get::<Service>(&at.service).filter(|service| has_canary(tx, service));
            replace(tx, cache, service.map(SlotService::stable), *at, false, rng)
        }
        Action::EndLeaving(id) => Ok(leaving::end(tx, *id).map(|()| ActionOutcome::default())?),
        Action::Move { at, reason } => Ok(moves::begin(tx, cache, *at, *reason, rng)?),
        Action::GiveUpMove(at) => Ok(moves::give_up(tx, cache, *at)?),
        Action::EndDrain { node, availability } => Ok(moves::end_drain(tx, *node, *availability)?),
        Action::Fill(at) => fill(tx, cache, *at, rng),
        Action::Vacate(at) => vacate(tx, cache, *at),
        Action::Report { service, version, outcome } => {
            report::write(tx, *service, *version, *outcome)?;
            Ok(ActionOutcome::default())
        }
        Action::Retire(id) => retire(tx, cache, *id),
        Action::Delete(id) => {
            if tx.get::<Task>(id).is_some_and(|task| is_deletable(task)) {
                tx.remove::<Task>(id)?;
            }
            Ok(ActionOutcome::default())
        }
        Action::Prune(at) => {
            let Some(service) = service_at(tx, *at, tx.now()) else {
                return Ok(ActionOutcome::default());
            };
            let pruning = prune(&SlotState::read(tx, service.source(), *at, tx.now()));
            let (changes, more) = first_batch(tx, pruning.changes);
            make(tx, cache, changes)?;
            Ok(ActionOutcome { overfull: pruning.unfinished, more, ..ActionOutcome::default() })
        }
    }
}

fn reconcile(
    tx: &mut Tx,
    cache: &AllocationCache,
    at: SlotId,
    started: UnixMicros,
    rng: &mut dyn Rng,
) -> Result<ActionOutcome, RecordError> {
    let Some(service) = service_at(tx, at, tx.now()) else { return Ok(ActionOutcome::default()) };
    sticky::record(tx, service.source(), at)?;
    let slot = SlotState::read(tx, service.source(), at, tx.now());
    let decision = slot.reconcile(started, rng);
    let created = creates(&decision.changes);
    let outcome = ActionOutcome {
        recheck_at: decision.recheck_at,
        in_progress: decision.in_progress,
        vacant: decision.vacant,
        stale: decision.stale
            && !tx.get::<Service>(&at.service).is_some_and(|stored| has_canary(tx, stored)),
        moved: decision.moved,
        created,
        grown: created && is_full(&slot),
        ..ActionOutcome::default()
    };
    // The history of a removed node may be long, and can be deleted in parts.
    let deletes = |change: &Change| matches!(change, Change::Delete(_));
    let (changes, more) = if decision.changes.iter().all(deletes) {
        first_batch(tx, decision.changes)
    } else {
        (decision.changes, false)
    };
    make(tx, cache, changes)?;
    Ok(ActionOutcome { more, ..outcome })
}

fn replace(
    tx: &mut Tx,
    cache: &AllocationCache,
    service: Option<SlotService>,
    at: SlotId,
    start_first: bool,
    rng: &mut dyn Rng,
) -> Result<ActionOutcome, RecordError> {
    let Some(service) = service else { return Ok(ActionOutcome::default()) };
    let slot = SlotState::read(tx, service.source(), at, tx.now());
    let Replacement { decision, task } = slot.replace(start_first, rng);

    let created = creates(&decision.changes);
    let outcome = ActionOutcome {
        in_progress: decision.in_progress,
        recheck_at: decision.recheck_at,
        begun: task.and_then(|task| {
            let status = task.status.as_ref().filter(|_| awaited_port(&task).is_none());
            let running = status.filter(|status| status.state >= TaskState::Running as i32);
            Some(NewTask {
                id: skep_objects::task::id(&task)?,
                running_since: running.map(UnixMicros::of_status),
            })
        }),
        created,
        grown: created && is_full(&slot),
        ..ActionOutcome::default()
    };

    make(tx, cache, decision.changes)?;
    Ok(outcome)
}

fn fill(
    tx: &mut Tx,
    cache: &AllocationCache,
    at: SlotId,
    rng: &mut dyn Rng,
) -> Result<ActionOutcome, RecordError> {
    let Some(service) = service_at(tx, at, tx.now()) else { return Ok(ActionOutcome::default()) };
    let slot = SlotState::read(tx, service.source(), at, tx.now());
    if !slot.is_vacant() || is_idle(tx, slot.service) {
        return Ok(ActionOutcome::default());
    }
    let (mut decision, grown) = (Decision::default(), is_full(&slot));
    slot.fill(rng, &mut decision);
    make(tx, cache, decision.changes)?;
    Ok(ActionOutcome {
        created: true,
        grown,
        in_progress: decision.in_progress,
        ..ActionOutcome::default()
    })
}

fn vacate(tx: &mut Tx, cache: &AllocationCache, at: SlotId) -> Result<ActionOutcome, RecordError> {
    let changes: Vec<Change> = super::task::tasks_at(tx, at)
        .into_iter()
        .filter(|task| task.desired_state < TaskState::Remove as i32)
        .filter_map(|task| Some(removal(task, skep_objects::task::id(task)?)))
        .collect();
    let (changes, more) = first_batch(tx, changes);
    make(tx, cache, changes)?;
    Ok(ActionOutcome { more, ..ActionOutcome::default() })
}

/// Returns as many of these changes to stored tasks as fit into one batch (at least one), and
/// whether any are left over.
fn first_batch(tx: &Tx, mut changes: Vec<Change>) -> (Vec<Change>, bool) {
    let mut bytes = 0;
    let fits = |change: &Change| {
        let (Change::Desire(id, _) | Change::Delete(id)) = change else { return true };
        let before = bytes;
        bytes += tx.get::<Task>(id).map_or(0, |task| task.encoded_len());
        before <= ACTION_BYTES_MAX
    };
    let count = changes.iter().map(fits).take_while(|fits| *fits).count();
    let more = count < changes.len();
    changes.truncate(count);
    (changes, more)
}

/// Returns the change that removes a task. A task that is not assigned yet is deleted at once.
fn removal(task: &Task, id: TaskId) -> Change {
    if state(task) < TaskState::Assigned as i32 {
        Change::Delete(id)
    } else {
        Change::Desire(id, TaskState::Remove)
    }
}

fn retire(tx: &mut Tx, cache: &AllocationCache, id: TaskId) -> Result<ActionOutcome, RecordError> {
    let Some(task) = tx.get::<Task>(&id) else { return Ok(ActionOutcome::default()) };
    let change = match tx.get_text::<Service>(&task.service_id).map(as_job) {
        Some(service) if is_current_run(&service, task) => None,
        Some(job) => retired_state(tx, &job, task).map(|state| match state {
            TaskState::Remove => removal(task, id),
            state => Change::Desire(id, state),
        }),
        None => {
            let change = (task.desired_state < TaskState::Remove as i32).then(|| removal(task, id));
            // Proxies have dropped the whole service.
            leaving::end(tx, id)?;
            change
        }
    };
    make(tx, cache, change.into_iter().collect())?;
    Ok(ActionOutcome::default())
}

/// Whether the changes create a task.
pub(super) fn creates(changes: &[Change]) -> bool {
    changes.iter().any(|change| matches!(change, Change::Create(_)))
}
