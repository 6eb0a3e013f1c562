//! Parses the schedule of a service, and its options, from the service's labels.

use std::time::Duration;

use skep_objects::{
    labels::{self, CRON, CRON_SUSPEND, InvalidLabel},
    service::{
        cron::{CRONJOB_SCHEDULE, CRONJOB_SKIP_RUNNING, is_cronjob, is_scheduled, is_suspended},
        is_job_spec,
    },
    settings::{Overlap, ServiceSettings},
};
use skep_proto::swarmkit::{Service, ServiceSpec, service_spec::Mode};

use crate::schedule::{Schedule, time_zone};

/// The schedule of a job, and its limits.
#[derive(Clone, Debug)]
pub struct Policy {
    /// When the job is due.
    pub schedule: Schedule,
    /// The action to take when a run is due while the previous one has not ended.
    pub overlap: Overlap,
    /// How long after its due time a run may still start.
    pub max_lateness: Duration,
    /// How long a run may take.
    pub timeout: Option<Duration>,
    /// Whether due times are ignored.
    pub is_suspended: bool,
}

impl Policy {
    /// Returns the policy of a scheduled service, or `None` if it is not scheduled or its labels
    /// are invalid.
    pub fn of(service: &Service) -> Option<Policy> {
        let spec = service.spec.as_ref().filter(|_| is_scheduled(service))?;
        if is_job_spec(spec) { Policy::of_job(spec).ok()? } else { Policy::of_cronjob(spec).ok() }
    }

    /// Parses the policy from Skep's labels. Returns `None` if there is no schedule.
    pub fn of_job(spec: &ServiceSpec) -> Result<Option<Policy>, InvalidLabel> {
        let policy = Policy::read(spec, CRON, None)?;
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

    /// Parses the policy from the labels of swarm-cronjob. Skep's labels for the other settings
    /// apply too.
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
            Some(if skips { Overlap::Skip } else { Overlap::Replace }),
        )?;
        policy.ok_or_else(|| InvalidLabel::new(CRONJOB_SCHEDULE, "it is missing"))
    }

    /// Reads the schedule in `label`. `overlap` replaces the default of `skep.cron.overlap`.
    fn read(
        spec: &ServiceSpec,
        label: &'static str,
        overlap: Option<Overlap>,
    ) -> Result<Option<Policy>, InvalidLabel> {
        let settings = ServiceSettings::of(spec);
        let zone = settings.cron_time_zone.get().map(|name| time_zone(&name)).transpose();
        let zone = zone.map_err(|why| settings.cron_time_zone.invalid(why.to_string()))?;
        let overlap = match overlap {
            Some(overlap) if !settings.cron_overlap.is_set() => overlap,
            _ => settings.cron_overlap.or_default()?,
        };
        let max_lateness = settings.cron_max_lateness.or_default()?;
        let timeout = settings.cron_timeout.checked()?.filter(|timeout| !timeout.is_zero());
        settings.cron_suspend.checked()?;
        let schedule = labels::read(spec, label, |text| Schedule::parse(text, zone))?;
        Ok(schedule.map(|schedule| Policy {
            schedule,
            overlap,
            max_lateness,
            timeout,
            is_suspended: is_suspended(spec),
        }))
    }
}
