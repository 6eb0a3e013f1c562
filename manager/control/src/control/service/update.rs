//! Moving a service to its next spec, or back to its previous one.

use std::{mem, sync::Arc};

use skep_allocator::with_static_ports;
use skep_objects::{autoscale, service::is_job_spec, sticky};
use skep_orchestrator::{
    canary::{self, BeginError},
    record_new_spec,
    revisions::with_author,
};
use skep_proto::{
    prost_types::Timestamp,
    role_constraint::as_written,
    skep::Canary,
    swarmkit::{
        Service, ServiceSpec, UpdateServiceRequest, UpdateServiceResponse, UpdateStatus, Version,
        update_service_request::Rollback, update_status::UpdateState,
    },
};

use skep_store::{Tables, Tx};

use super::super::{ControlService, at_version, errors::ControlError, validate, wanted};

/// Replaces a service's spec and keeps the one that it had, or swaps the two. Each update of a job
/// without a schedule is a new run of it.
pub(in super::super) async fn update(
    control: &ControlService,
    request: UpdateServiceRequest,
) -> Result<UpdateServiceResponse, ControlError> {
    let spec = validate::service_spec(&request.spec)?;
    let rollback = validate::known::<Rollback>(request.rollback, "rollback")? == Rollback::Previous;
    let write = |tx: &mut Tx| {
        let completed = control
            .author
            .if_restricted(tx, tx.now(), |scope| skep_access::spec_to_store(scope, &request))?;
        let old: Service = at_version(tx, &request.service_id, request.service_version)?;
        if rollback {
            return_to_previous(tx, &old, spec)
        } else if completed.is_some() {
            replace(tx, old, validate::service_spec(&completed)?)
        } else {
            replace(tx, old, spec)
        }
    };
    let service = control
        .write(|tx| with_author(tx, &request.service_id, control.author.name(), write))
        .await?;
    Ok(UpdateServiceResponse { service: Some(as_written(Service::clone(&service))) })
}

fn return_to_previous(
    tx: &mut Tx,
    old: &Service,
    given: &ServiceSpec,
) -> Result<Arc<Service>, ControlError> {
    allowed(&old.spec.clone().unwrap_or_default(), given)?;
    // A second rollback must not bring the rejected spec to all tasks.
    if skep_resources::canary::is_in_progress(tx, old) {
        canary::abort(tx, old, "a rollback was requested")?;
        return Ok(wanted::<Service>(tx, &old.id)?.clone());
    }
    let mut service = old.clone();
    roll_back(&mut service, tx.now())?;
    super::jobs::set_status(tx, Some(old), &mut service, tx.now())?;
    store(tx, old, NextService { service, canary: None })
}

/// How a service gets its next spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecChange {
    /// An update, with canaries if the spec asks for them.
    Update,
    /// A return to a spec that it has had before. That needs no canaries, and it stays sticky.
    Revert,
}

/// A service with its next spec, before it is stored.
pub struct NextService {
    /// The service.
    pub service: Service,
    canary: Option<Canary>,
}

/// Applies every rule about the change from `old` to a valid `spec`. Writes, dry runs and the plans
/// of deployments all call this. `version` is that of the store, and matters only for a write.
pub fn next_service(
    tables: &Tables,
    old: &Service,
    spec: &ServiceSpec,
    change: SpecChange,
    version: u64,
    now: Timestamp,
) -> Result<NextService, ControlError> {
    let mut service = advanced(old, spec)?;
    let canary = match change {
        SpecChange::Update => canary::begin(tables, old, &mut service, version, now)?,
        SpecChange::Revert => {
            keep_sticky(&mut service);
            None
        }
    };
    super::jobs::set_status(tables, Some(old), &mut service, now)?;
    Ok(NextService { service, canary })
}

/// Gives a service its next spec, which is valid.
pub fn replace(
    tx: &mut Tx,
    old: Service,
    spec: &ServiceSpec,
) -> Result<Arc<Service>, ControlError> {
    store(tx, &old, next_service(tx, &old, spec, SpecChange::Update, tx.version(), tx.now())?)
}

/// Gives a service a valid spec that it has had before.
pub fn revert(tx: &mut Tx, old: Service, spec: &ServiceSpec) -> Result<Arc<Service>, ControlError> {
    store(tx, &old, next_service(tx, &old, spec, SpecChange::Revert, tx.version(), tx.now())?)
}

fn store(tx: &mut Tx, old: &Service, next: NextService) -> Result<Arc<Service>, ControlError> {
    let NextService { service, canary } = next;
    super::fits(tx, &service.spec.clone().unwrap_or_default(), &service.id)?;
    let service = tx.update(with_static_ports(service))?;
    record_new_spec(tx, old, &service, canary.as_ref())?;
    Ok(service)
}

impl From<BeginError> for ControlError {
    fn from(error: BeginError) -> ControlError {
        match error {
            BeginError::PortsChange => ControlError::argument(error.to_string()),
            BeginError::Unreadable(error) => error.into(),
        }
    }
}

/// What the control loops cannot follow, since they see only the present spec.
fn allowed(own: &ServiceSpec, given: &ServiceSpec) -> Result<(), ControlError> {
    let task_networks = |spec: &ServiceSpec| {
        spec.task.as_ref().map(|task| task.networks.clone()).unwrap_or_default()
    };
    let name =
        |spec: &ServiceSpec| spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
    // Moving the networks from the old field to the task's is the one change that the old field may
    // see.
    if !given.networks.is_empty()
        && given.networks != own.networks
        && task_networks(given) == task_networks(own)
    {
        return Err(ControlError::unsupported(
            "changing network in service is not supported: name the networks in the task's spec instead",
        ));
    }
    if own.mode.as_ref().map(mem::discriminant) != given.mode.as_ref().map(mem::discriminant) {
        return Err(ControlError::unsupported(
            "service mode change is not allowed: remove the service and create it in the other mode",
        ));
    }
    if name(own) != name(given) {
        return Err(ControlError::unsupported("renaming services is not supported"));
    }
    Ok(())
}

/// The service with its next spec. The version of that is the one of the service that the client
/// saw: it tells tasks of this spec from older ones.
fn advanced(old: &Service, spec: &ServiceSpec) -> Result<Service, ControlError> {
    allowed(&old.spec.clone().unwrap_or_default(), spec)?;
    let mut spec = spec.clone();
    autoscale::keep_replicas_in_update(&mut spec, old.spec.as_ref().and_then(autoscale::replicas));
    Ok(Service {
        spec: Some(spec),
        spec_version: Some(seen_version(old)),
        previous_spec: old.spec.clone(),
        previous_spec_version: old.spec_version,
        update_status: None,
        ..old.clone()
    })
}

fn keep_sticky(service: &mut Service) {
    if let (Some(left), Some(restored)) = (&service.previous_spec, &mut service.spec) {
        sticky::keep_label(left, restored);
    }
}

fn seen_version(service: &Service) -> Version {
    service.meta.as_ref().and_then(|meta| meta.version).unwrap_or_default()
}

fn roll_back(service: &mut Service, now: Timestamp) -> Result<(), ControlError> {
    if service.previous_spec.is_none() {
        return Err(ControlError::Precondition(format!(
            "service {} does not have a previous spec",
            service.id
        )));
    }
    mem::swap(&mut service.spec, &mut service.previous_spec);
    mem::swap(&mut service.spec_version, &mut service.previous_spec_version);
    keep_sticky(service);
    if let (Some(left), Some(restored)) = (&service.previous_spec, &mut service.spec) {
        // A rollback undoes scaling to 0.
        autoscale::keep_replicas(restored, autoscale::replicas(left).filter(|count| *count > 0));
    }
    // A job has no rolling update that could end this state. It just runs again.
    let is_job = service.spec.as_ref().is_some_and(is_job_spec);
    service.update_status = (!is_job).then(|| UpdateStatus {
        state: UpdateState::RollbackStarted.into(),
        started_at: Some(now),
        message: "manually requested rollback".into(),
        ..Default::default()
    });
    Ok(())
}
