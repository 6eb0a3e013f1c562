//! Interprets the update status of a service. Docker's states are ambiguous: a canary that waits
//! for the operator is stored as paused, like an update that has failed.

use skep_proto::{
    canary::{awaits_promotion, is_holding, step_message},
    swarmkit::{Service, Task, update_config::FailureAction, update_status::UpdateState},
};

use crate::{
    service::update_config,
    task::{created_at, task_end::has_exited},
};

/// Where the last update of a service stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdatePhase {
    /// The spec has needed no update so far.
    None,
    /// Tasks are being replaced.
    Updating,
    /// The canaries of a step are starting.
    CanaryStarting,
    /// The canaries run, and the managers will promote or fail them.
    CanaryHolding,
    /// The canaries run, and only the operator continues the update.
    AwaitsPromotion,
    /// The update has failed, and is paused.
    Failed,
    /// Tasks are returning to the previous spec.
    RollingBack,
    /// The rollback has failed, and is paused.
    RollbackFailed,
    /// The update has ended.
    Completed,
    /// The rollback has ended.
    RolledBack,
}

impl UpdatePhase {
    /// Returns the phase of the service's last update.
    pub fn of(service: &Service) -> UpdatePhase {
        match service.update_status.as_ref().map(|status| status.state()).unwrap_or_default() {
            _ if awaits_promotion(service) => UpdatePhase::AwaitsPromotion,
            _ if is_holding(service) => UpdatePhase::CanaryHolding,
            _ if step_message(service).is_some() => UpdatePhase::CanaryStarting,
            UpdateState::Unknown => UpdatePhase::None,
            UpdateState::Updating => UpdatePhase::Updating,
            UpdateState::Paused => UpdatePhase::Failed,
            UpdateState::Completed => UpdatePhase::Completed,
            UpdateState::RollbackStarted => UpdatePhase::RollingBack,
            UpdateState::RollbackPaused => UpdatePhase::RollbackFailed,
            UpdateState::RollbackCompleted => UpdatePhase::RolledBack,
        }
    }

    /// Whether an update or a rollback has gone through all slots.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::RolledBack)
    }

    /// Whether a failure has paused an update or a rollback.
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Failed | Self::RollbackFailed)
    }

    /// Returns whether the update is in a canary step: starting the canaries, holding, or awaiting
    /// promotion.
    pub fn is_canary_step(self) -> bool {
        matches!(self, Self::CanaryStarting | Self::CanaryHolding | Self::AwaitsPromotion)
    }

    /// Whether the last change was a rollback.
    pub fn is_rollback(self) -> bool {
        matches!(self, Self::RollingBack | Self::RollbackFailed | Self::RolledBack)
    }
}

/// Returns whether an update can complete although new tasks fail: its failure action is
/// `continue`, or its maximum failure ratio is above zero.
pub fn tolerates_failures(service: &Service) -> bool {
    update_config(service).is_some_and(|config| {
        config.failure_action() == FailureAction::Continue || config.max_failure_ratio > 0.0
    })
}

/// Returns whether tasks of an earlier spec may be running: an update or rollback has not ended, or
/// has ended but tolerates failures.
pub fn may_run_other_spec(service: &Service) -> bool {
    match UpdatePhase::of(service) {
        UpdatePhase::None => false,
        phase => !phase.has_ended() || tolerates_failures(service),
    }
}

/// Returns the error of the newest task that has failed since the service's last update began. In a
/// paused update, only tasks of the new spec count: those of the old one may keep crashing.
pub fn last_error<'t>(service: &Service, tasks: impl Iterator<Item = &'t Task>) -> Option<&'t str> {
    let started = service.update_status.as_ref()?.started_at?;
    let is_paused = UpdatePhase::of(service) == UpdatePhase::Failed;
    let tasks = tasks.filter(|task| {
        !is_paused
            || task.spec_version == service.spec_version
            || task.spec.as_deref() == service.task_spec()
    });
    let failures = tasks.filter(|task| has_exited(task)).filter_map(|task| {
        let status = task.status.as_ref().filter(|status| !status.err.is_empty())?;
        let at = status.applied_at.or(status.timestamp)?;
        (at.seconds >= started.seconds).then_some((created_at(task), status.err.as_str()))
    });
    failures.max().map(|(_, error)| error)
}

/// SwarmKit's status has no field for the cause of a pause or a rollback. Stock managers write it
/// into the message, after these words.
const BEFORE_CAUSE: &str = " due to ";

/// Builds the message of a status, such as `update paused due to …`.
pub fn with_cause(what: &str, cause: &str) -> String {
    format!("{what}{BEFORE_CAUSE}{cause}")
}

/// Returns the cause in the status of a service's update, if it has one.
pub fn cause(service: &Service) -> Option<&str> {
    Some(service.update_status.as_ref()?.message.split_once(BEFORE_CAUSE)?.1)
}
