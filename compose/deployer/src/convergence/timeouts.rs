//! When to stop waiting for a service that neither converges nor fails for good. Deployments and
//! the commands for single services use the same rules.

use std::time::Duration;

use skep_objects::service::{replacement_time, update_phase::UpdatePhase};
use skep_proto::swarmkit::{Service, ServiceSpec, UpdateConfig, Version};
use tokio::time::Instant;

use super::{Progress, monitor};

/// The default for how long there may be no progress.
pub const PROGRESS_DEADLINE: Duration = Duration::from_secs(600);
/// A task that has failed so often has not just started before what it needs.
const FAILURES_MAX: usize = 3;
/// How long a service whose tasks keep failing may still take to converge.
const FAILING_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a job whose tasks keep failing may still take to complete. It fails sooner than a
/// service, because others wait for it.
const FAILING_JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// The progress and failure history from which the timeouts of one wait are computed.
#[derive(Default)]
pub struct Timeouts {
    /// The spec that `ready_max` is for. A rollback counts from the beginning.
    version: Option<Version>,
    /// The most tasks that have been running or complete.
    ready_max: u64,
    failing_since: Option<Instant>,
}

impl Timeouts {
    /// Records the progress. Returns whether more tasks run or have completed than before.
    pub fn observe(&mut self, service: &Service, progress: &Progress, now: Instant) -> bool {
        if self.version != service.spec_version && UpdatePhase::of(service).is_rollback() {
            *self = Timeouts::default();
        }
        self.version = service.spec_version;
        if progress.failures >= FAILURES_MAX {
            self.failing_since.get_or_insert(now);
        }
        let before = self.ready_max;
        self.ready_max = before.max(progress.running + progress.completed);
        self.ready_max > before
    }

    /// Returns an error message if the service's tasks have been failing for too long.
    pub fn failure(&self, progress: &Progress, is_job: bool, now: Instant) -> Option<String> {
        let timeout = if is_job { FAILING_JOB_TIMEOUT } else { FAILING_TIMEOUT };
        let is_over = now - self.failing_since? >= timeout && !progress.trouble().is_empty();
        is_over.then(|| format!("its tasks keep failing: {}", progress.trouble()))
    }

    /// Whether the progress deadline does not apply now. A job that runs may take any time, and the
    /// managers have a deadline of their own for canaries.
    pub fn is_exempt(service: &Service, progress: &Progress, is_job: bool) -> bool {
        is_job && progress.runs_without_failure() || UpdatePhase::of(service).is_canary_step()
    }
}

/// Returns the longest pause that an update to this spec, or its rollback, is configured to make.
pub fn configured_pause(spec: &ServiceSpec) -> Duration {
    let pause = |config: &UpdateConfig| {
        let delay = config.delay.and_then(|delay| Duration::try_from(delay).ok());
        delay.unwrap_or_default().saturating_add(monitor(Some(config)))
    };
    let update = pause(&spec.update.unwrap_or_default());
    let rollback = spec.rollback.as_ref().map(pause).unwrap_or_default();
    update.max(rollback).saturating_add(replacement_time(spec))
}
