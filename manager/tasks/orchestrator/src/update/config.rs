//! How a service wants to be updated, with the defaults filled in.

use std::time::Duration;

use skep_objects::{
    service::{starts_first, update_config},
    settings::ServiceSettings,
};
use skep_proto::{
    canary::ABORTED_MESSAGE,
    swarmkit::{
        Service, UpdateConfig, UpdateStatus,
        update_config::{FailureAction, UpdateOrder},
        update_status::UpdateState,
    },
};

use super::super::unix_micros::span;

/// The monitor time if the config has none (SwarmKit's default).
const MONITOR_DEFAULT: Duration = Duration::from_secs(5);
/// The parallelism without a config (SwarmKit's default).
const PARALLELISM_DEFAULT: u64 = 1;

/// The configuration of an update.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct UpdatePlan {
    /// Whether this is a rollback.
    pub rollback: bool,
    /// Slots in change at a time; at least 1.
    pub parallelism: usize,
    /// Pause after each slot.
    pub delay: Duration,
    /// How long a new task must stay up.
    pub monitor: Duration,
    /// What the update does when too many of its tasks fail.
    pub action: FailureAction,
    /// The share of the updated slots that may fail.
    pub max_failure_ratio: f32,
    /// Whether the new task starts before the old one stops.
    pub start_first: bool,
}

impl UpdatePlan {
    /// Builds the plan from the update or rollback config, whichever applies in the service's
    /// current state.
    pub(in super::super) fn of(service: &Service) -> UpdatePlan {
        let rollback = state(service) == UpdateState::RollbackStarted;
        let default = UpdateConfig { parallelism: PARALLELISM_DEFAULT, ..Default::default() };
        let config = update_config(service).unwrap_or(&default);
        let mut plan = UpdatePlan {
            rollback,
            parallelism: match config.parallelism {
                0 => usize::MAX,
                n => usize::try_from(n).unwrap_or(usize::MAX),
            },
            delay: config.delay.map_or(Duration::ZERO, span),
            monitor: config.monitor.map_or(MONITOR_DEFAULT, span),
            action: config.failure_action(),
            max_failure_ratio: config.max_failure_ratio,
            start_first: config.order() == UpdateOrder::StartFirst,
        };
        if is_aborted(service) {
            (plan.parallelism, plan.delay) = (usize::MAX, Duration::ZERO);
            plan.start_first |= service.spec.as_ref().is_some_and(starts_first);
        }
        // The old task is still there while it is leaving, so its slot counts for the parallelism.
        if plan.start_first {
            let leaving = ServiceSettings::of_service(service).leaving_time().ok().flatten();
            plan.delay = plan.delay.max(leaving.unwrap_or_default());
        }
        plan
    }
}

/// Returns the state of the service's last update.
pub(in super::super) fn state(service: &Service) -> UpdateState {
    service.update_status.as_ref().map_or(UpdateState::Unknown, UpdateStatus::state)
}

/// Whether an aborted canary is being rolled back.
pub(in super::super) fn is_aborted(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|status| {
        status.state() == UpdateState::RollbackStarted
            && status.message.starts_with(ABORTED_MESSAGE)
    })
}

/// Returns whether the update or its rollback is paused, and so waits for the operator.
pub(in super::super) fn is_paused(service: &Service) -> bool {
    matches!(state(service), UpdateState::Paused | UpdateState::RollbackPaused)
}
