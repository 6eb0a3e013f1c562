//! Updates of a service, with retries on version conflicts.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, is_out_of_sequence},
    resolve::resolve,
};
use skep_objects::service::update_phase::UpdatePhase;
use skep_proto::{
    skep::PlanRequest,
    swarmkit::{
        Service, ServiceSpec, UpdateServiceRequest, service_spec::Mode,
        update_service_request::Rollback,
    },
};
use tonic::Code;

/// Maximum number of attempts of an update. The managers' own updates of a service conflict too.
const UPDATE_ATTEMPTS_MAX: usize = 20;

/// Changes the spec of the service that `given` names with `edit`, which may run several times. A
/// spec that stays as it is, is not sent: it would take the place of the previous one, and an
/// update would be lost that could be rolled back. A job is sent anyway, since each update is a new
/// run of it, and so is a service whose failed update can be resumed.
pub async fn change(
    connection: &Connection,
    given: &str,
    mut edit: impl AsyncFnMut(&Service, &mut ServiceSpec) -> Result<(), Failure>,
) -> Result<Service, Failure> {
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        let service: Service = resolve(connection, given).await?;
        let mut spec = service.spec.clone().unwrap_or_default();
        edit(&service, &mut spec).await?;
        check_scaling(given, &service, &spec)?;
        let is_job = matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)));
        if service.spec.as_ref() == Some(&spec)
            && !is_job
            && !can_resume(connection, given, &service).await?
        {
            return Ok(service);
        }
        if let Some(changed) = send(connection, given, &service, spec, Rollback::None).await? {
            return Ok(changed);
        }
    }
    Err(contended(given))
}

/// Refuses a number of replicas that the autoscaler would override.
pub fn check_scaling(given: &str, service: &Service, spec: &ServiceSpec) -> Result<(), Failure> {
    let ignored = service
        .spec
        .as_ref()
        .and_then(|stored| skep_objects::service::autoscale::ignored_replicas(stored, spec));
    ignored
        .map_or(Ok(()), |why| Err(Failure::Invalid(format!("cannot scale service {given}: {why}"))))
}

/// Whether the unchanged spec would resume a failed update. A stock leader would make it
/// the previous spec, so that no rollback could restore the service.
async fn can_resume(
    connection: &Connection,
    given: &str,
    service: &Service,
) -> Result<bool, Failure> {
    if UpdatePhase::of(service) != UpdatePhase::Failed {
        return Ok(false);
    }
    let request = connection.request(PlanRequest {
        service_id: service.id.clone(),
        spec: service.spec.clone(),
        ..Default::default()
    });
    match connection.scheduling().plan(request).await {
        Ok(plan) => Ok(plan.get_ref().keeps_previous_spec),
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            Ok(false)
        }
        Err(status) => Err(Failure::call(format!("update service {given}"))(status)),
    }
}

/// Goes back to the service's previous spec.
pub async fn roll_back(connection: &Connection, given: &str) -> Result<Service, Failure> {
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        let service: Service = resolve(connection, given).await?;
        let spec = service.spec.clone().unwrap_or_default();
        if let Some(changed) = send(connection, given, &service, spec, Rollback::Previous).await? {
            return Ok(changed);
        }
    }
    Err(contended(given))
}

/// Sends one update. Returns the updated service, or `None` on a version conflict.
async fn send(
    connection: &Connection,
    given: &str,
    service: &Service,
    spec: ServiceSpec,
    rollback: Rollback,
) -> Result<Option<Service>, Failure> {
    let doing = format!("update service {given}");
    let request = connection.request(UpdateServiceRequest {
        service_id: service.id.clone(),
        service_version: service.meta.and_then(|m| m.version),
        spec: Some(spec),
        rollback: rollback.into(),
    });
    match connection.control().update_service(request).await {
        Ok(reply) => {
            let missing = Failure::Incomplete { doing, missing: "service" };
            reply.into_inner().service.map(Some).ok_or(missing)
        }
        Err(status) if is_out_of_sequence(&status) => Ok(None),
        Err(status) => Err(Failure::call(doing)(status)),
    }
}

fn contended(given: &str) -> Failure {
    Failure::Contended { doing: format!("update service {given}"), attempts: UPDATE_ATTEMPTS_MAX }
}
