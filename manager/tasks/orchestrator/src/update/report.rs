//! Writes the state of an update into its service's status.
//! The texts are SwarmKit's, which tools show.

use skep_objects::service::{
    spec_change::stored_spec,
    update_phase::{UpdatePhase, with_cause},
};
use skep_proto::{
    ids::{ServiceId, TaskId},
    prost_types::Timestamp,
    skep::SpecChange,
    swarmkit::{
        Service, Task, TaskState, UpdateStatus, Version, update_config::FailureAction,
        update_status::UpdateState,
    },
};
use skep_records::RecordError;
use skep_scheduler::STOP_FIRST;
use skep_store::{Tables, Tx};

use super::config::{is_aborted, is_paused};
use crate::{canary, proof, records::record_new_spec};

/// The message of an update that is under way.
pub(crate) const IN_PROGRESS: &str = "update in progress";

/// The beginning of the failure of an update that has passed its progress deadline.
pub(super) const NO_PROGRESS: &str = "no progress for";

/// The state of an update to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpdateOutcome {
    /// The update has begun.
    Started,
    /// Too many failures, this task last. The update waits for the operator.
    Paused(TaskId),
    /// Too many failures in a rollback, this task last.
    RollbackPaused(TaskId),
    /// Too many failed, this one last: the service goes back to its previous spec.
    RolledBack(TaskId),
    /// Everything is on the spec that it led to.
    Completed,
}

/// Writes the update status, unless the service has another spec or status by now.
pub(in super::super) fn write(
    tx: &mut Tx,
    id: ServiceId,
    version: Option<Version>,
    outcome: UpdateOutcome,
) -> Result<(), RecordError> {
    let Some(service) = tx.get::<Service>(&id) else { return Ok(()) };
    if service.spec_version != version {
        return Ok(());
    }
    let mut service = Service::clone(service);
    let now = tx.now();
    match outcome {
        UpdateOutcome::Started => {
            service.update_status.get_or_insert_with(|| UpdateStatus {
                state: UpdateState::Updating.into(),
                message: IN_PROGRESS.into(),
                started_at: Some(now),
                ..Default::default()
            });
        }
        UpdateOutcome::Paused(task) => {
            let failure = failure_of(tx, task);
            return fail(tx, service, FailureAction::Pause, &failure);
        }
        UpdateOutcome::RollbackPaused(task) => {
            pause(&mut service, with_cause("rollback paused", &failure_of(tx, task)));
        }
        UpdateOutcome::RolledBack(task) => {
            let failure = failure_of(tx, task);
            return fail(tx, service, FailureAction::Rollback, &failure);
        }
        // Only a step is complete, which the supervisor reports.
        UpdateOutcome::Completed if skep_records::canary::is_in_progress(tx, &service) => {}
        UpdateOutcome::Completed if is_paused(&service) => {}
        UpdateOutcome::Completed => {
            proof::record_completed(tx, &service)?;
            complete(&mut service, now);
        }
    }
    store(tx, service)
}

fn store(tx: &mut Tx, service: Service) -> Result<(), RecordError> {
    if tx.get_text::<Service>(&service.id).is_some_and(|stored| **stored != service) {
        tx.update(service)?;
    }
    Ok(())
}

/// Ends an update that has failed: rolls it back if `action` says so, and pauses it otherwise.
pub(super) fn fail(
    tx: &mut Tx,
    mut service: Service,
    action: FailureAction,
    failure: &str,
) -> Result<(), RecordError> {
    let why = match action {
        FailureAction::Rollback if service.update_status.is_none() => return Ok(()),
        FailureAction::Rollback
            if skep_records::image_updates::update_may_have_migrated(tx, &service) =>
        {
            format!("{failure}: the new image has run on the data, so it is not rolled back")
        }
        FailureAction::Rollback if skep_records::canary::is_in_progress(tx, &service) => {
            return canary::abort_with_stack(tx, &service, failure);
        }
        // A node has missed the update, which has completed on the others, perhaps months ago.
        FailureAction::Rollback
            if UpdatePhase::of(&service).has_ended() && proof::is_recorded(tx, &service) =>
        {
            format!("{failure}: the update had completed before, so it is not rolled back")
        }
        FailureAction::Rollback if service.previous_spec.is_some() => {
            return roll_back(tx, service, with_cause("update rolled back", failure));
        }
        FailureAction::Rollback => format!("{failure}: there is no previous spec to roll back to"),
        FailureAction::Pause | FailureAction::Continue => failure.to_owned(),
    };
    pause(&mut service, with_cause("update paused", &why));
    store(tx, service)
}

/// Describes a task's failure for the update status. A pending task has not failed but can never
/// start, so it gets advice too.
pub(super) fn failure_of(tx: &Tables, id: TaskId) -> String {
    let failure = format!("failure or early termination of task {id}");
    match tx.get::<Task>(&id) {
        Some(task) if skep_objects::task::state(task) <= TaskState::Pending as i32 => {
            format!("{failure}: {STOP_FIRST}")
        }
        _ => failure,
    }
}

fn pause(service: &mut Service, message: String) {
    let Some(status) = &mut service.update_status else { return };
    let state = match status.state() {
        UpdateState::RollbackStarted => UpdateState::RollbackPaused,
        _ => UpdateState::Paused,
    };
    status.set_state(state);
    status.message = message;
}

/// Returns the service to its previous spec, and drops the present one.
pub(crate) fn roll_back(tx: &mut Tx, old: Service, message: String) -> Result<(), RecordError> {
    let mut service = old.clone();
    let (Some(current), Some(previous)) = (&old.spec, service.previous_spec.take()) else {
        return Ok(());
    };
    service.spec = Some(stored_spec(current, &previous, SpecChange::Rollback));
    service.spec_version = service.previous_spec_version.take();
    let status = service.update_status.get_or_insert_default();
    status.set_state(UpdateState::RollbackStarted);
    status.message = message;
    let service = tx.update(service)?;
    record_new_spec(tx, &old, &service, None)
}

fn complete(service: &mut Service, now: Timestamp) {
    let is_aborted = is_aborted(service);
    let Some(status) = &mut service.update_status else { return };
    let (state, message) = match status.state() {
        UpdateState::RollbackStarted => (UpdateState::RollbackCompleted, "rollback completed"),
        _ => (UpdateState::Completed, "update completed"),
    };
    status.set_state(state);
    // Nothing else keeps these reasons.
    let keeps_reason = is_aborted || status.message.contains(NO_PROGRESS);
    status.message =
        if keeps_reason { format!("{message}; {}", status.message) } else { message.into() };
    status.completed_at = Some(now);
}
