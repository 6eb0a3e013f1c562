//! Moving a service to its next spec, or back to its previous one.

use std::{mem, sync::Arc};

use skep_allocator::with_static_ports;
use skep_objects::{
    labels::PREPARE_FIRST,
    network::fixed_addresses,
    service::{
        is_global, is_job, is_job_spec, spec_change::stored_spec, update_phase::UpdatePhase,
    },
    settings::ServiceSettings,
};
use skep_orchestrator::{
    canary::{self, BeginError},
    has_matching_node, record_new_spec,
    revisions::with_author,
};
use skep_proto::{
    prost_types::Timestamp,
    role_constraint::as_written,
    skep::{Canary, SpecChange},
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
            return return_to_previous(tx, &old, spec);
        }
        let mut next = completed.unwrap_or_else(|| spec.clone());
        old.spec.iter().for_each(|current| fixed_addresses::keep(current, &mut next));
        replace(tx, old, validate::service_spec(&Some(next))?)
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
    let next = next_service(tx, old, given, SpecChange::Rollback, tx.version(), tx.now())?;
    // A second rollback must not bring the rejected spec to all tasks.
    if skep_records::canary::is_in_progress(tx, old) {
        canary::abort(tx, old, "a rollback was requested")?;
        return Ok(wanted::<Service>(tx, &old.id)?.clone());
    }
    store(tx, old, next)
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
    let current = old.spec.clone().unwrap_or_default();
    allowed(&current, spec)?;
    let mut spec = spec.clone();
    if change != SpecChange::Rollback {
        super::pin_image(tables, Some(&current), &mut spec)?;
        skep_records::proxy_networks::keep_off_shared(tables, &current, &mut spec);
        if !is_unrelated_to_site(tables, &current, &stored_spec(&current, &spec, change)) {
            // A return to an earlier spec is not refused for want of a network.
            let joined = super::join_proxy(tables, &mut spec);
            joined
                .or_else(|error| if change == SpecChange::Update { Err(error) } else { Ok(()) })?;
        }
    }
    let spec = &spec;
    let mut service = match change {
        SpecChange::Rollback => rolled_back(old, now)?,
        SpecChange::Update | SpecChange::Revert => advanced(old, spec),
    };
    service.spec = service.spec.map(|asked| stored_spec(&current, &asked, change));
    // The rollback of an unfinished update keeps the old tasks that are left.
    if change != SpecChange::Rollback || UpdatePhase::of(old).has_ended() {
        check_not_withdrawn(tables, old, &service)?;
    }
    if let Some(next) = &service.spec {
        super::holders::check_new(tables, Some(&current), next)?;
    }
    let canary = match change {
        SpecChange::Update => {
            super::nameservers::check_new(Some(&current), spec)?;
            check_keeps_a_node(tables, old, &service)?;
            canary::begin(tables, old, &mut service, version, now)?
        }
        SpecChange::Revert | SpecChange::Rollback => None,
    };
    super::jobs::set_status(tables, Some(old), &mut service, now)?;
    Ok(NextService { service, canary })
}

/// Returns whether the site was off the proxy's networks before, and the update changes only what
/// restarts no task, such as the number of replicas. A repeated deployment changes nothing.
fn is_unrelated_to_site(tables: &Tables, current: &ServiceSpec, next: &ServiceSpec) -> bool {
    skep_objects::https::project_networks::lacks_network(tables, current)
        && next.task == current.task
        && next != current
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
    super::replenish_proxy(tx, &service)?;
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

/// A global service has no new task that could fail first, so a mistyped constraint would stop all
/// of its tasks.
fn check_keeps_a_node(tables: &Tables, old: &Service, new: &Service) -> Result<(), ControlError> {
    if is_global(new)
        && !is_job(new)
        && ServiceSettings::of_service(new).prepares_first()
        && !has_matching_node(tables, new)
        && has_matching_node(tables, old)
    {
        return Err(ControlError::argument(format!(
            "no node meets the new constraints, so all tasks would stop; correct them, or set the \
             label {PREPARE_FIRST}=false to stop the service"
        )));
    }
    Ok(())
}

/// Tasks must not be replaced by ones that cannot start.
fn check_not_withdrawn(tables: &Tables, old: &Service, new: &Service) -> Result<(), ControlError> {
    let withdrawn = skep_access::withdrawal::withdrawn_from(tables, new);
    let task = |service: &Service| as_written(service.clone()).spec?.task;
    if withdrawn.is_empty() || task(old) == task(new) {
        return Ok(());
    }
    Err(ControlError::argument(format!(
        "the new tasks could not start, because an administrator has withdrawn {}; deploy the \
         service without that, or see 'skep stack allow --help'",
        withdrawn.join(", ")
    )))
}

/// Refuses changes that the control loops cannot carry out, because they see only the current spec.
fn allowed(stored: &ServiceSpec, given: &ServiceSpec) -> Result<(), ControlError> {
    let task_networks = |spec: &ServiceSpec| {
        spec.task.as_ref().map(|task| task.networks.clone()).unwrap_or_default()
    };
    let name =
        |spec: &ServiceSpec| spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
    // Moving the networks from the old field to the task's is the one change that the old field may
    // see.
    if !given.networks.is_empty()
        && given.networks != stored.networks
        && task_networks(given) == task_networks(stored)
    {
        return Err(ControlError::unsupported(
            "changing network in service is not supported: name the networks in the task's spec instead",
        ));
    }
    if stored.mode.as_ref().map(mem::discriminant) != given.mode.as_ref().map(mem::discriminant) {
        return Err(ControlError::unsupported(
            "service mode change is not allowed: remove the service and create it in the other mode",
        ));
    }
    if name(stored) != name(given) {
        return Err(ControlError::unsupported("renaming services is not supported"));
    }
    Ok(())
}

/// Returns the service with `spec` as its new spec. The spec's version is the service version that
/// the client saw, and distinguishes tasks of this spec from older ones.
fn advanced(old: &Service, spec: &ServiceSpec) -> Service {
    Service {
        spec: Some(spec.clone()),
        spec_version: Some(seen_version(old)),
        previous_spec: old.spec.clone(),
        previous_spec_version: old.spec_version,
        update_status: None,
        ..old.clone()
    }
}

fn seen_version(service: &Service) -> Version {
    service.meta.as_ref().and_then(|meta| meta.version).unwrap_or_default()
}

/// Rolls the service back by swapping its current and previous spec.
fn rolled_back(old: &Service, now: Timestamp) -> Result<Service, ControlError> {
    let mut service = old.clone();
    if service.previous_spec.is_none() {
        return Err(ControlError::Precondition(format!(
            "service {} does not have a previous spec",
            service.id
        )));
    }
    mem::swap(&mut service.spec, &mut service.previous_spec);
    mem::swap(&mut service.spec_version, &mut service.previous_spec_version);
    // A job has no rolling update that could end this state. It just runs again.
    let is_job = service.spec.as_ref().is_some_and(is_job_spec);
    service.update_status = (!is_job).then(|| UpdateStatus {
        state: UpdateState::RollbackStarted.into(),
        started_at: Some(now),
        message: "manually requested rollback".into(),
        ..Default::default()
    });
    Ok(service)
}
