//! Ends a wait without `--wait` when a deployment of the service would fail.

use std::time::Duration;

use skep_deployer::convergence::{PROGRESS_DEADLINE, Progress, Timeouts};
use skep_input::duration::duration_text;
use skep_objects::{service::is_job, settings::ServiceSettings};
use skep_proto::swarmkit::Service;
use tokio::time::Instant;

/// Time for the managers to act on the same deadline first, so that their result is reported.
const MANAGERS_DELAY: Duration = Duration::from_secs(5);

/// The timeouts of one wait.
pub struct Deadline {
    timeouts: Timeouts,
    progress_at: Instant,
}

impl Deadline {
    pub fn new(now: Instant) -> Deadline {
        Deadline { timeouts: Timeouts::default(), progress_at: now }
    }

    /// Records the progress, and returns why the wait must end, if it must.
    pub fn check(
        &mut self,
        service: &Service,
        progress: &Progress,
        now: Instant,
    ) -> Option<String> {
        if self.timeouts.observe(service, progress, now)
            || Timeouts::is_exempt(service, progress, is_job(service))
        {
            self.progress_at = now;
        }
        if let Some(failure) = self.timeouts.failure(progress, is_job(service), now) {
            return Some(failure);
        }
        let spec = service.spec.as_ref()?;
        let deadline =
            ServiceSettings::of(spec).progress_deadline.get().unwrap_or(PROGRESS_DEADLINE);
        let limit =
            deadline.saturating_add(progress.allowed_pause(spec)).saturating_add(MANAGERS_DELAY);
        if deadline.is_zero() || now - self.progress_at < limit {
            return None;
        }
        let cause = match progress.trouble() {
            "" => &progress.headline,
            trouble => trouble,
        };
        Some(format!("no progress for {}: {cause}", duration_text(deadline)))
    }
}

#[cfg(test)]
mod tests {
    use skep_deployer::convergence::SlotProgress;
    use skep_proto::swarmkit::{ServiceSpec, UpdateConfig, service_spec::Mode};

    use super::*;

    /// Simulates a wait in which nothing changes. Returns the minute in which it ends, and why.
    fn end(spec: ServiceSpec, running: u64, failures: usize) -> Option<String> {
        let service = Service { spec: Some(spec), ..Service::default() };
        let slot = SlotProgress { label: "1/1".into(), state: None, trouble: "error".into() };
        let progress = Progress { slots: vec![slot], running, failures, ..Progress::default() };
        let start = Instant::now();
        let mut deadline = Deadline::new(start);
        (0..100).find_map(|minute| {
            let why = deadline.check(&service, &progress, start + Duration::from_secs(60 * minute));
            Some(format!("{minute}: {}", why?))
        })
    }

    #[test]
    fn a_wait_ends_with_its_cause_unless_a_job_runs() {
        let plain = ServiceSpec::default;
        assert_eq!(end(plain(), 0, 3).unwrap(), "2: its tasks keep failing: error");
        assert_eq!(end(plain(), 0, 0).unwrap(), "11: no progress for 10m0s: error");
        let delay = Duration::from_secs(1800).try_into().ok();
        let update = Some(UpdateConfig { delay, ..UpdateConfig::default() });
        let delayed = ServiceSpec { update, ..plain() };
        assert_eq!(end(delayed, 1, 0).unwrap(), "41: no progress for 10m0s: error");
        let job = ServiceSpec { mode: Some(Mode::ReplicatedJob(Default::default())), ..plain() };
        assert_eq!(end(job, 1, 0), None);
    }
}
