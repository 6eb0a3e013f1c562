//! What the labels of a service say about its schedule.

use std::time::Duration;

use skep_objects::{
    cron::{CRONJOB_SCHEDULE, CRONJOB_SKIP_RUNNING, has_cronjob_labels, is_cronjob, is_scheduled},
    labels::{
        self, CRON, CRON_MAX_LATENESS, CRON_OVERLAP, CRON_SUSPEND, CRON_TIME_ZONE, CRON_TIMEOUT,
        InvalidLabel,
    },
    service::is_job_spec,
};
use skep_proto::swarmkit::{Service, ServiceSpec, service_spec::Mode};

use crate::schedule::{Schedule, time_zone};

/// How late a run may start, unless the label says otherwise. It covers the restart of a machine.
const MAX_LATENESS_DEFAULT: Duration = Duration::from_secs(60 * 60);

/// The schedule of a job, and its limits.
#[derive(Clone, Debug)]
pub struct Policy {
    /// When it is due.
    pub schedule: Schedule,
    /// What happens at a due time while a run has not ended.
    pub overlap: Overlap,
    /// How long after its due time a run may still start.
    pub max_lateness: Duration,
    /// How long a run may take.
    pub timeout: Option<Duration>,
    /// Whether due times are ignored.
    pub is_suspended: bool,
}

/// What happens at a due time while a run has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// No run starts for it.
    Skip,
    /// The run is stopped, and the next one starts.
    Replace,
    /// The next run starts when this one has ended.
    Queue,
}

impl Policy {
    /// The policy of a service that is scheduled, and whose labels are valid.
    pub fn of(service: &Service) -> Option<Policy> {
        let spec = service.spec.as_ref().filter(|_| is_scheduled(service))?;
        match is_job_spec(spec) {
            true => Policy::of_job(spec).ok()?,
            false => Policy::of_cronjob(spec).ok(),
        }
    }

    /// The policy in Skep's labels; `None` without a schedule.
    pub fn of_job(spec: &ServiceSpec) -> Result<Option<Policy>, InvalidLabel> {
        let policy = Policy::read(spec, CRON, Overlap::Skip)?;
        if policy.is_some() && !is_job_spec(spec) {
            return Err(InvalidLabel::new(
                CRON,
                "only jobs have a schedule; use the mode replicated-job or global-job",
            ));
        }
        if policy.is_some()
            && matches!(spec.mode, Some(Mode::ReplicatedJob(job)) if job.total_completions.min(job.max_concurrent) == 0)
        {
            return Err(InvalidLabel::new(
                CRON,
                format!(
                    "a job with 0 replicas runs nothing; give it 1, and use {CRON_SUSPEND} to pause it"
                ),
            ));
        }
        Ok(policy)
    }

    /// The policy in the labels of swarm-cronjob. Skep's labels for the other settings apply too.
    pub fn of_cronjob(spec: &ServiceSpec) -> Result<Policy, InvalidLabel> {
        if !is_cronjob(spec) || is_job_spec(spec) {
            let why = format!(
                "it needs a replicated or global service with the restart condition none; for a job use {CRON}"
            );
            return Err(InvalidLabel::new(CRONJOB_SCHEDULE, why));
        }
        let skips = labels::read(spec, CRONJOB_SKIP_RUNNING, labels::boolean)? == Some(true);
        let policy = Policy::read(
            spec,
            CRONJOB_SCHEDULE,
            if skips { Overlap::Skip } else { Overlap::Replace },
        )?;
        let policy = policy.ok_or_else(|| InvalidLabel::new(CRONJOB_SCHEDULE, "it is missing"))?;
        Ok(Policy { is_suspended: policy.is_suspended || !has_cronjob_labels(spec), ..policy })
    }

    fn read(
        spec: &ServiceSpec,
        label: &'static str,
        default: Overlap,
    ) -> Result<Option<Policy>, InvalidLabel> {
        let zone = labels::read(spec, CRON_TIME_ZONE, time_zone)?;
        let overlap = labels::read(spec, CRON_OVERLAP, overlap)?.unwrap_or(default);
        let max_lateness =
            labels::duration(spec, CRON_MAX_LATENESS)?.unwrap_or(MAX_LATENESS_DEFAULT);
        if max_lateness < Duration::from_secs(1) {
            return Err(InvalidLabel::new(CRON_MAX_LATENESS, "write at least 1s"));
        }
        let timeout = labels::duration(spec, CRON_TIMEOUT)?.filter(|timeout| !timeout.is_zero());
        let is_suspended = labels::read(spec, CRON_SUSPEND, labels::boolean)? == Some(true);
        let schedule = labels::read(spec, label, |text| Schedule::parse(text, zone))?;
        Ok(schedule.map(|schedule| Policy {
            schedule,
            overlap,
            max_lateness,
            timeout,
            is_suspended,
        }))
    }
}

fn overlap(text: &str) -> Result<Overlap, String> {
    match text.to_lowercase().as_str() {
        "skip" => Ok(Overlap::Skip),
        "replace" => Ok(Overlap::Replace),
        "queue" => Ok(Overlap::Queue),
        _ => Err("write skip, replace or queue".to_owned()),
    }
}
