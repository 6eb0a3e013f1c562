//! The effect of writing a service on its job runs.

use skep_cron::Policy;
use skep_objects::{
    labels,
    service::{
        cron::{is_scheduled, set_cronjob_status},
        is_job,
    },
};
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{
        JobStatus, Service, UpdateStatus, Version, service_spec::Mode, update_status::UpdateState,
    },
};
use skep_store::Tables;

use super::super::errors::ControlError;

/// Sets the job status of a service that is created, or replaces `old`. That starts a run of a job,
/// unless it has a schedule.
pub(super) fn set_status(
    tables: &Tables,
    old: Option<&Service>,
    service: &mut Service,
    now: Timestamp,
) -> Result<(), ControlError> {
    if !is_job(service) {
        set_cronjob_status(tables, service);
        if let Some(spec) = service.spec.as_ref().filter(|_| is_scheduled(service)) {
            Policy::of_cronjob(spec)
                .map_err(|invalid| ControlError::argument(invalid.to_string()))?;
        }
    } else if labels::has(service, labels::CRON) {
        service.job_status.get_or_insert(JobStatus {
            job_iteration: Some(Version::default()),
            last_execution: None,
        });
        // Without a completed update, Docker's CLI waits for the next run.
        service.update_status = Some(UpdateStatus {
            state: UpdateState::Completed.into(),
            started_at: Some(now),
            completed_at: Some(now),
            message: "the job runs on its schedule".into(),
        });
    } else {
        let last = service.job_status.and_then(|status| status.job_iteration);
        let index = last.map_or(0, |last| last.index.saturating_add(1));
        service.job_status =
            Some(JobStatus { job_iteration: Some(Version { index }), last_execution: Some(now) });
    }
    if old.is_some_and(|old| runs_unasked(old, service)) {
        Err(ControlError::argument(
            "this change removes the schedule, so the job would run now; check its labels, suspend it with \
             skep.cron.suspend=true, or confirm with 'skep service update --force'",
        ))
    } else {
        Ok(())
    }
}

/// A mistyped label or a rollback must not run a scheduled job.
fn runs_unasked(old: &Service, new: &Service) -> bool {
    let forced = |service: &Service| {
        service.spec.as_ref().and_then(|spec| spec.task.as_ref()).map(|task| task.force_update)
    };
    let has_no_tasks = matches!(new.spec.as_ref().and_then(|spec| spec.mode), Some(Mode::Replicated(mode)) if mode.replicas == 0);
    is_scheduled(old) && !is_scheduled(new) && !has_no_tasks && forced(new) <= forced(old)
}
