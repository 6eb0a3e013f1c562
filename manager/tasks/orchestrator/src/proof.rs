//! Records that a spec has proved itself. No slot returns to an older spec by itself after that.
//!
//! The proof is written when an update completes. A spec that needed no update, or whose update an
//! older leader has completed, gets it when it is replaced.

use std::time::SystemTime;

use skep_objects::{
    service::{
        is_job,
        update_phase::{UpdatePhase, tolerates_failures},
    },
    task::{
        containers::tasks_of, is_alive, is_wanted, state, task_end::run_time,
        task_source::TaskSource,
    },
};
use skep_proto::{
    skep::ProvenSpec,
    swarmkit::{Service, Task, TaskSpec, TaskState},
};
use skep_records::{ReadError, ReadResult as _, RecordError, proven_spec};
use skep_store::{Tables, Tx};

use crate::{
    dirty::{has_same_containers, is_of_other_spec},
    restart::node_of,
    unix_micros::UnixMicros,
    update::UpdatePlan,
};

/// Records the spec of a service whose update is about to complete, if a task has shown that it
/// works. An update also completes if all nodes are down, or if it ignores failures.
pub(crate) fn record_completed(tx: &mut Tx, service: &Service) -> Result<(), RecordError> {
    let is_monitored = |task: &Task| {
        is_alive(task) && state(task) == TaskState::Running as i32 && has_spec_of(tx, service, task)
    };
    if !tolerates_failures(service) && tasks_of(tx, service).any(is_monitored)
        || has_working_task(tx, service)
    {
        record(tx, service)?;
    }
    Ok(())
}

/// Records the spec of `old`, which `new` replaces, if it works and has no record yet.
pub(crate) fn record_replaced(
    tx: &mut Tx,
    old: &Service,
    new: &Service,
) -> Result<(), RecordError> {
    let task_spec = |service: &Service| service.spec.as_ref().and_then(|spec| spec.task.clone());
    let is_in_all_slots = match UpdatePhase::of(old) {
        // Scaling writes nothing. The next change of the containers does.
        UpdatePhase::None => {
            !has_same_containers(&task_spec(old), &task_spec(new))
                && tasks_of(tx, old).all(|task| !is_wanted(task) || has_spec_of(tx, old, task))
        }
        UpdatePhase::Completed => !is_recorded(tx, old),
        // Always record after a rollback: the record must also exclude the abandoned spec.
        UpdatePhase::RolledBack => true,
        _ => false,
    };
    if is_in_all_slots && has_working_task(tx, old) {
        record(tx, old)?;
    }
    Ok(())
}

/// Returns whether the service's current spec is recorded as proven: it has the record's
/// containers, and its version is below the record's `later_version`.
pub(crate) fn is_recorded(tables: &Tables, service: &Service) -> bool {
    let Some(proven) = proven_spec::get(tables, &service.id).unreadable_as_absent() else {
        return false;
    };
    service.spec_version.unwrap_or_default().index < proven.later_version
        && has_containers(&proven, service.task_spec())
}

/// Returns whether the spec's containers have the same digest as those of the proven spec.
pub(crate) fn has_containers(proven: &ProvenSpec, spec: Option<&TaskSpec>) -> bool {
    spec.is_some_and(|spec| proven_spec::containers_digest(spec) == proven.containers_digest)
}

fn record(tx: &mut Tx, service: &Service) -> Result<(), RecordError> {
    let Some(spec) = service.task_spec() else {
        return Ok(());
    };
    let proven = ProvenSpec {
        service_id: service.id.clone(),
        containers_digest: proven_spec::containers_digest(spec).into(),
        // The next spec gets the version that the service has then.
        later_version: service.meta.and_then(|meta| meta.version).unwrap_or_default().index,
    };
    match skep_records::repair(tx, &proven) {
        Ok(write) => Ok(write.apply(tx)?),
        // The record of a newer version stays, and must not prevent an update.
        Err(ReadError::Newer(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Whether a task has run for the monitor time since the service has its spec.
fn has_working_task(tx: &Tx, service: &Service) -> bool {
    let monitor = UpdatePlan::of(service).monitor;
    let now = SystemTime::from(UnixMicros::from(tx.now()));
    // After a rollback, the version is also that of the tasks from the spec's first time.
    let is_of_this_update = |task: &Task| {
        task.spec_version == service.spec_version && !UpdatePhase::of(service).is_rollback()
    };
    let works = |task: &Task| {
        let ran = run_time(task, now);
        (is_alive(task) || is_of_this_update(task))
            && !ran.is_zero()
            && ran >= monitor
            && has_spec_of(tx, service, task)
    };
    !is_job(service) && tasks_of(tx, service).any(works)
}

fn has_spec_of(tables: &Tables, service: &Service, task: &Task) -> bool {
    !is_of_other_spec(TaskSource::current(service), task, node_of(task, tables))
}
