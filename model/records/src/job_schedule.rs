//! The runs of scheduled jobs.

use skep_objects::service::cron::is_scheduled;
use skep_proto::{
    skep::{JobRun, JobSchedule},
    swarmkit::Service,
};
use skep_store::Tables;

use crate::{ReadError, Typed};

/// The newest runs whose tasks, and so whose logs, are kept.
const RUNS_WITH_TASKS: usize = 5;

impl Typed for JobSchedule {
    const KIND: &'static str = "skep.job-schedule";
    const MESSAGE: &'static str = "skep.v1.JobSchedule";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// Returns the record of a scheduled job's runs; an empty one if nothing is known.
pub fn get(tables: &Tables, service_id: &str) -> Result<JobSchedule, ReadError> {
    Ok(crate::get(tables, &[service_id])?.unwrap_or_default())
}

/// Returns the current iteration of a job.
pub fn iteration(service: &Service) -> u64 {
    service.job_status.and_then(|status| status.job_iteration).map_or(0, |version| version.index)
}

/// Whether the service is a scheduled job between two runs, which gets no tasks. A job whose
/// record cannot be read is idle, so that no run is repeated.
pub fn is_idle(tables: &Tables, service: &Service) -> bool {
    if !is_scheduled(service) {
        return false;
    }
    let has_run = service.job_status.is_some_and(|status| status.last_execution.is_some());
    !has_run
        || match crate::get::<JobSchedule>(tables, &[&service.id]) {
            Ok(record) => {
                record.is_some_and(|record| record.closed_iteration == Some(iteration(service)))
            }
            Err(_) => true,
        }
}

/// Finds the job's most recent failed run.
pub fn last_failure(record: &JobSchedule) -> Option<&JobRun> {
    record.runs.iter().rfind(|run| run.state().is_failure())
}

/// Whether the tasks of an iteration are kept: those of the newest runs, and of the last one that
/// has failed.
pub fn keeps_tasks(record: &JobSchedule, iteration: u64) -> bool {
    let newest = record.runs.iter().rev().filter(|run| run.number > 0).take(RUNS_WITH_TASKS);
    newest.chain(last_failure(record)).any(|run| run.iteration == iteration)
}
