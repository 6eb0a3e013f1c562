//! The revisions of a service: the specs that it has had. A spec is stored in the transaction that
//! replaces it, so a service that is never updated has none.

use std::sync::Arc;

use prost::Message as _;
use skep_objects::{
    service::is_job,
    task::{is_wanted, state},
    volumes::sticky,
};
use skep_proto::{
    prost_types::Timestamp,
    role_constraint::Form,
    skep::ServiceRevision,
    swarmkit::{
        Service, ServiceSpec, Task, TaskState, container_spec::PullOptions, service_spec::Mode,
        update_config::FailureAction, update_status::UpdateState,
    },
};
use skep_records::{ReadError, ReadResult as _, RecordError, revision};
use skep_store::{By, Tables, Tx};

use crate::{
    dirty::is_dirty,
    restart::node_of,
    unix_micros::UnixMicros,
    update::{UpdatePlan, config},
};

/// The revisions of a service, with the current one.
const REVISIONS_MAX: usize = 10;

/// The largest spec that is stored in a revision. For a larger one only the revision number is
/// kept, because one transaction must hold the service with two specs, a new revision and a removed
/// one.
pub const REVISION_BYTES_MAX: usize = 64 << 10;

/// Lists the revisions of a service, the current one first, each with the spec that a rollback
/// would set.
pub fn list(
    tables: &Tables,
    service: &Service,
    now: Timestamp,
) -> Result<Vec<ServiceRevision>, ReadError> {
    let mut revisions = revision::list(tables, &service.id)?;
    revisions.push(current(tables, service, revisions.last(), now));
    revisions.retain(|revision| revision.number > 0);
    revisions.reverse();
    for revision in &mut revisions {
        revision.spec = revision
            .spec
            .take()
            .zip(service.spec.as_ref())
            .map(|(spec, current)| restored(spec, current));
    }
    Ok(revisions)
}

/// Returns `spec` with the settings from `current` that a rollback leaves unchanged.
fn restored(mut spec: ServiceSpec, current: &ServiceSpec) -> ServiceSpec {
    keep_scale_and_restarts(&mut spec, current);
    sticky::keep_label(current, &mut spec);
    spec
}

/// Gives `spec` the registry credentials of `current`.
pub fn keep_credentials(spec: &mut ServiceSpec, current: &ServiceSpec) {
    let credentials = current.container().and_then(|container| container.pull_options.clone());
    set_credentials(spec, credentials);
}

fn set_credentials(spec: &mut ServiceSpec, credentials: Option<PullOptions>) {
    if let Some(container) = spec.container_mut() {
        container.pull_options = credentials;
    }
}

fn keep_scale_and_restarts(spec: &mut ServiceSpec, current: &ServiceSpec) {
    if matches!(current.mode, Some(Mode::Replicated(_))) {
        spec.mode = current.mode;
    }
    if let (Some(task), Some(current)) = (&mut spec.task, &current.task) {
        task.force_update = current.force_update;
    }
}

/// Returns the spec as the user wrote it, without credentials.
fn written(service: &Service) -> ServiceSpec {
    let mut spec = service.spec.clone().unwrap_or_default();
    set_credentials(&mut spec, None);
    spec.task.iter_mut().for_each(|task| Form::Role.apply_to_task(task));
    spec
}

fn current(
    tables: &Tables,
    service: &Service,
    last: Option<&ServiceRevision>,
    now: Timestamp,
) -> ServiceRevision {
    ServiceRevision {
        service_id: service.id.clone(),
        number: last.map_or(0, |last| last.number).saturating_add(1),
        spec: Some(written(service)),
        created_at: last
            .map_or(service.meta.and_then(|meta| meta.created_at), |last| last.replaced_at),
        replaced_at: None,
        has_worked: has_worked(tables, service, now.into()),
        author: last.map(|last| last.replaced_by.clone()).unwrap_or_default(),
        replaced_by: String::new(),
        hidden_version: 0,
    }
}

/// Whether the update to the spec has completed. Without such a result, a task of the spec must
/// have run for the monitor time, or have completed if it is a job's.
fn has_worked(tables: &Tables, service: &Service, now: UnixMicros) -> bool {
    let plan = UpdatePlan::of(service);
    match config::state(service) {
        _ if skep_objects::service::is_being_updated(service) => return false,
        UpdateState::Completed | UpdateState::RollbackCompleted
            if plan.action != FailureAction::Continue =>
        {
            return true;
        }
        _ => {}
    }
    let works = |task: &Task| {
        if is_job(service) {
            state(task) == TaskState::Complete as i32
        } else {
            let since = task.status.as_ref().map(UnixMicros::of_status).unwrap_or_default();
            is_wanted(task)
                && state(task) == TaskState::Running as i32
                && !since.is_recent(plan.monitor, now)
        }
    };
    let mut tasks =
        service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
    tasks.any(|task| works(task) && !is_dirty(service, task, node_of(task, tables)))
}

/// Makes a write of the service with this ID, which is empty for a new one, and records the author
/// of the revision that it adds.
pub fn with_author<E: From<RecordError>>(
    tx: &mut Tx,
    service_id: &str,
    author: &str,
    write: impl FnOnce(&mut Tx) -> Result<Arc<Service>, E>,
) -> Result<Arc<Service>, E> {
    if author.is_empty() {
        return write(tx);
    }
    let last = |tables: &Tables| revision::numbers(tables, service_id).pop();
    let before = last(tx);
    let service = write(tx)?;
    let replaced = match service_id {
        "" => Some(ServiceRevision {
            service_id: service.id.clone(),
            replaced_at: Some(tx.now()),
            ..Default::default()
        }),
        _ => match last(tx).filter(|number| Some(*number) != before) {
            Some(added) => revision::get(tx, service_id, added).map_err(RecordError::from)?,
            None => None,
        },
    };
    if let Some(replaced) = replaced {
        skep_records::save(tx, &ServiceRevision { replaced_by: author.to_owned(), ..replaced })?;
    }
    Ok(service)
}

/// Stores the spec of `old`, which `new` has replaced, unless they differ only in replicas, forced
/// restarts or credentials.
pub(crate) fn keep(tx: &mut Tx, old: &Service, new: &Service) -> Result<(), RecordError> {
    let (mut compared, next) = (written(old), written(new));
    keep_scale_and_restarts(&mut compared, &next);
    if compared == next {
        return Ok(());
    }
    // An unreadable revision must not prevent an update or a rollback. It keeps its number.
    let last = revision::numbers(tx, &old.id).pop().map(|number| {
        let stored = revision::get(tx, &old.id, number).unreadable_as_absent();
        stored.unwrap_or(ServiceRevision { number, ..Default::default() })
    });
    let mut replaced = current(tx, old, last.as_ref(), tx.now());
    replaced.replaced_at = Some(tx.now());
    replaced.spec.take_if(|spec| spec.encoded_len() > REVISION_BYTES_MAX);
    skep_records::save(tx, &replaced)?;
    prune(tx, old)
}

/// Deletes the oldest revision of a full history. The last one that has worked stays, and so do
/// those of a newer version.
fn prune(tx: &mut Tx, service: &Service) -> Result<(), RecordError> {
    let numbers = revision::numbers(tx, &service.id);
    if numbers.len() < REVISIONS_MAX {
        return Ok(());
    }
    let read = |number: u64| revision::get(tx, &service.id, number);
    let has_worked = |number: &u64| matches!(read(*number), Ok(Some(found)) if found.has_worked);
    let last_worked = numbers.iter().copied().rfind(has_worked);
    // The newest one stays too, because the next number follows from it.
    let oldest = numbers[..numbers.len() - 1].iter().copied().find(|number| {
        Some(*number) != last_worked && !matches!(read(*number), Err(ReadError::Newer(_)))
    });
    let Some(key) = oldest.map(|number| revision::key(&service.id, number)) else { return Ok(()) };
    skep_records::delete_damaged::<ServiceRevision>(tx, &key)?;
    skep_records::delete::<ServiceRevision>(tx, &key)
}
