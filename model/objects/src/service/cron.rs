//! Which services are scheduled jobs.
//!
//! A service of swarm-cronjob is an ordinary one that is never restarted. While the swarm obeys its
//! labels, it has the status of a job, and managers run it as one.

use std::sync::Arc;

use skep_proto::swarmkit::{
    GlobalJob, ReplicatedJob, Service, ServiceSpec, restart_policy::RestartCondition,
    service_spec::Mode,
};
use skep_store::Tables;

use crate::{
    cluster::{self, SWARM_CRONJOB_LABEL},
    labels,
    service::{is_job, is_job_spec},
    settings::ServiceSettings,
};

/// swarm-cronjob's label that turns the others on.
pub const CRONJOB_ENABLE: &str = "swarm.cronjob.enable";
/// The label with the schedule of a swarm-cronjob service.
pub const CRONJOB_SCHEDULE: &str = "swarm.cronjob.schedule";
/// Whether a due time is skipped while a run has not ended. Otherwise the run is replaced.
pub const CRONJOB_SKIP_RUNNING: &str = "swarm.cronjob.skip-running";
/// The number of tasks of a run.
const CRONJOB_REPLICAS: &str = "swarm.cronjob.replicas";

/// Bounds the tasks that a mistyped label creates.
const CRONJOB_REPLICAS_MAX: u64 = 100_000;

/// Whether runs start on a schedule, and not when the service is created or updated.
pub fn is_scheduled(service: &Service) -> bool {
    service.job_status.is_some()
        && if is_job(service) {
            labels::has(service, labels::CRON)
        } else {
            service.spec.as_ref().is_some_and(is_cronjob)
        }
}

/// Returns whether a scheduled job ignores its due times: it is suspended by its label, or it is
/// neither in a job mode nor enabled by swarm-cronjob's labels.
pub fn is_suspended(spec: &ServiceSpec) -> bool {
    ServiceSettings::of(spec).cron_suspend.get() == Some(true)
        || !is_job_spec(spec) && !has_cronjob_labels(spec)
}

/// Whether the spec has swarm-cronjob's labels turned on.
pub fn has_cronjob_labels(spec: &ServiceSpec) -> bool {
    labels::read(spec, CRONJOB_ENABLE, labels::boolean) == Ok(Some(true))
}

/// Returns whether a service written for swarm-cronjob can be run as a job: it has that tool's
/// enable label, with any value, and the restart condition `none`.
pub fn is_cronjob(spec: &ServiceSpec) -> bool {
    let restart = || spec.task.as_ref().and_then(|task| task.restart.as_ref());
    labels::text(spec, CRONJOB_ENABLE).is_some()
        && restart().is_some_and(|restart| restart.condition() == RestartCondition::None)
}

/// Gives a service of swarm-cronjob the status of a job while the swarm obeys its labels, and
/// removes that status otherwise.
pub fn set_cronjob_status(tables: &Tables, service: &mut Service) {
    let Some(spec) = service.spec.as_ref().filter(|spec| !is_job_spec(spec)) else { return };
    let cluster = || cluster::get(tables).map(|cluster| &**cluster);
    // One that is turned off stays a job, which is suspended. As a service it would start its
    // tasks.
    let is_obeyed = is_cronjob(spec)
        && (has_cronjob_labels(spec) || service.job_status.is_some())
        && cluster::is_on(cluster(), SWARM_CRONJOB_LABEL);
    service.job_status = is_obeyed.then(|| service.job_status.unwrap_or_default());
}

/// Returns the number of tasks in one run of a swarm-cronjob service.
pub fn cronjob_replicas(spec: &ServiceSpec) -> u64 {
    let replicas = labels::text(spec, CRONJOB_REPLICAS).and_then(|text| text.parse().ok());
    replicas.unwrap_or(1_u64).clamp(1, CRONJOB_REPLICAS_MAX)
}

/// Returns the service as managers run it: a swarm-cronjob service becomes a job, and any other is
/// unchanged.
pub fn as_job(service: &Arc<Service>) -> Arc<Service> {
    if is_job(service) || !is_scheduled(service) {
        return service.clone();
    }
    let mut job = Service::clone(service);
    let spec = job.spec.get_or_insert_default();
    let replicas = cronjob_replicas(spec);
    spec.update = None;
    // The label keeps the service scheduled.
    spec.annotations.get_or_insert_default().labels.insert(labels::CRON.to_owned(), String::new());
    spec.mode = Some(match spec.mode {
        Some(Mode::Global(_)) => Mode::GlobalJob(GlobalJob {}),
        _ => Mode::ReplicatedJob(ReplicatedJob {
            max_concurrent: replicas,
            total_completions: replicas,
        }),
    });
    Arc::new(job)
}
