//! Tasks that an operation had to kill. Their programs may not have saved their data, so the
//! operation fails, unless it replaces that data anyway.

use std::collections::BTreeMap;

use skep_objects::{
    task::{
        containers::{service, tasks_of},
        label,
        stop_time::kill_error,
    },
    volumes::{STOP_LABEL, service_name},
};
use skep_placement::pinned_data::restores;
use skep_proto::{
    skep::{
        VolumeOperation,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{Meta, Service},
};
use skep_records::volumes::operations;
use skep_store::Tables;

use super::tasks_on;

/// The killed tasks that make an operation fail.
pub struct Kills {
    /// The names of their services, sorted.
    pub service_names: Vec<String>,
    /// Says what has happened, and how to avoid it.
    pub message: String,
}

/// Finds the tasks that were killed since the operation first stopped its tasks. The orchestrator
/// keeps them at least while their volumes are locked.
pub fn find(tables: &Tables, operation: &VolumeOperation) -> Option<Kills> {
    let is_before_work = operation.stopped_at.is_some() && operation.phase() <= Phase::Stopping;
    if !is_before_work || replaces_data(tables, operation) {
        return None;
    }

    let purpose = operation.purpose();
    let stopped = tasks_on(tables, &operation.volumes, &operation.node_id).filter(|task| {
        label(task, STOP_LABEL) == Some(&purpose) && has_changed_since(task.meta, operation)
    });
    let errors = BTreeMap::from_iter(stopped.filter_map(|task| {
        Some((service_name(task).to_owned(), kill_error(task, task.status.as_ref()?)?))
    }));
    if errors.is_empty() {
        return None;
    }

    let causes = errors.iter().map(|(name, error)| format!("a task of {name} was {error}"));
    let last_resort = match operation.kind() {
        Kind::Move => ", or stop the service first",
        _ => "",
    };
    let message = format!(
        "{}, so its last writes may be lost; raise stop_grace_period (--stop-grace-period); if \
         the program ignores its stop signal, set stop_signal or 'init: true'{last_resort}",
        Vec::from_iter(causes).join(", and ")
    );
    Some(Kills { service_names: errors.into_keys().collect(), message })
}

/// Returns why a job must not stop tasks again: its last run has killed a task of a service that
/// has not changed since. Otherwise its schedule or its restart policy would repeat the loss.
pub fn of_last_run(tables: &Tables, job: &Service) -> Option<String> {
    let last = operations(tables).into_iter().rfind(|operation| operation.job_id == job.id)?;
    let name = last.killed_service_names.iter().find(|name| {
        service(tables, name).is_some_and(|service| !has_changed_since(service.meta, &last))
    })?;
    Some(format!("the job does not stop {name} again until that is updated: {}", last.message))
}

/// Whether the operation is an import, or the run of a restore job.
fn replaces_data(tables: &Tables, operation: &VolumeOperation) -> bool {
    let Some(job) = tables.get_text::<Service>(&operation.job_id) else {
        return operation.kind() == Kind::Import;
    };
    tasks_of(tables, job).any(|task| operation.volumes.iter().any(|name| restores(job, task, name)))
}

/// Whether an object was written after the operation had begun to stop its tasks.
fn has_changed_since(meta: Option<Meta>, operation: &VolumeOperation) -> bool {
    meta.and_then(|meta| meta.version).unwrap_or_default().index > operation.since_version
}
