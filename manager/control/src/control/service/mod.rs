//! Services as stored objects: what was asked for, and how to get back to what was asked for
//! before.

mod defaults;
mod fixed_addresses;
mod holders;
mod host_names;
mod jobs;
mod nameservers;
mod ports;
mod prospective;
mod references;
mod statuses;
mod update;

use std::sync::Arc;

use skep_allocator::with_static_ports;
use skep_objects::{network::ingress, service::spec_needs_ingress};
use skep_orchestrator::revisions::with_author;
use skep_proto::{
    ids::ServiceId,
    prost_types::Timestamp,
    role_constraint::as_written,
    swarmkit::{
        CreateServiceRequest, CreateServiceResponse, GetServiceRequest, GetServiceResponse,
        ListServicesRequest, ListServicesResponse, RemoveServiceRequest, RemoveServiceResponse,
        Service, ServiceSpec, Version,
    },
};
use skep_store::{Tables, Tx};
use tonic::{Response, Status};

use super::{
    ControlService,
    errors::ControlError,
    filters::{bounded, common_filter, own_labels},
    id_of, task, validate, wanted,
};

pub use prospective::prospective;
pub use statuses::status;
pub(super) use statuses::statuses;
pub(super) use update::update;
pub use update::{NextService, next_service, replace, revert};

/// Returns the service with the requested ID. With `insert_defaults`, unset parts of its spec are
/// filled with their defaults.
pub(super) async fn get(
    control: &ControlService,
    request: GetServiceRequest,
) -> Result<GetServiceResponse, ControlError> {
    let view = control.read().await?;
    let mut service = as_written(Service::clone(wanted(&view, &request.service_id)?));
    if request.insert_defaults {
        service.spec = service.spec.map(defaults::with_defaults);
    }
    Ok(GetServiceResponse { service: Some(service) })
}

/// Lists the services that match the filters.
pub(super) async fn list(
    control: &ControlService,
    request: ListServicesRequest,
) -> Result<Response<ListServicesResponse>, Status> {
    let services = find(control, request, |service| as_written(Service::clone(service))).await?;
    Ok(services.map(|services| ListServicesResponse { services }))
}

/// Lists the matching services, and maps each with `take`.
pub(super) async fn find<R: Send + 'static>(
    control: &ControlService,
    request: ListServicesRequest,
    take: fn(&Arc<Service>) -> R,
) -> Result<Response<Vec<R>>, Status> {
    let visits = control.visits::<Service>(common_filter!(request.filters)?.by());
    let found = move |tables: &Tables| {
        let filter = common_filter!(request.filters)?;
        let runtimes = request.filters.as_ref().map_or(&[][..], |filters| &filters.runtimes);
        bounded(runtimes.len(), "runtimes")?;
        let admits = |service: &Service| {
            let task = service.task_spec();
            task::needs_runtime(task, runtimes)
        };
        Ok(filter.list_by(filter.by(), tables, own_labels, admits, take))
    };
    control.query(visits, found).await
}

/// Stores a new service.
pub(super) async fn create(
    control: &ControlService,
    request: CreateServiceRequest,
) -> Result<CreateServiceResponse, ControlError> {
    let spec = validate::service_spec(&request.spec)?;
    let id = control.new_id();
    let service = control
        .write_checked(&request, |tx| {
            with_author(tx, "", control.author.name(), |tx| insert(tx, id, spec))
        })
        .await?;
    Ok(CreateServiceResponse { service: Some(Service::clone(&service)) })
}

/// Removes a service; its tasks follow.
pub(super) async fn remove(
    control: &ControlService,
    request: RemoveServiceRequest,
) -> Result<RemoveServiceResponse, ControlError> {
    control.write_checked(&request, |tx| delete(tx, &request.service_id)).await?;
    Ok(RemoveServiceResponse {})
}

/// Stores a new service with a valid spec.
pub fn insert(tx: &mut Tx, id: String, spec: &ServiceSpec) -> Result<Arc<Service>, ControlError> {
    let mut spec = spec.clone();
    join_proxy(tx, &mut spec)?;
    fits(tx, &spec, &id)?;
    let service = tx.create(with_static_ports(new_service(tx, id, &spec, tx.now())?))?;
    replenish_proxy(tx, &service)?;
    Ok(service)
}

/// Adds a network to the proxy if this service has taken one of the spare ones.
fn replenish_proxy(tx: &mut Tx, service: &Service) -> Result<(), ControlError> {
    if service.spec.as_ref().is_some_and(skep_objects::https::is_routed) {
        skep_records::proxy_networks::growth::replenish(tx)?;
    }
    Ok(())
}

/// A new service with a valid spec, before it is stored.
pub fn new_service(
    tables: &Tables,
    id: String,
    spec: &ServiceSpec,
    now: Timestamp,
) -> Result<Service, ControlError> {
    nameservers::check_new(None, spec)?;
    holders::check_new(tables, None, spec)?;
    let mut spec = skep_objects::service::spec_change::first_spec(spec);
    join_proxy(tables, &mut spec)?;
    pin_image(tables, None, &mut spec)?;
    skep_objects::service::autoscale::keep_replicas(&mut spec, None);
    let mut service = Service {
        id,
        spec: Some(spec),
        spec_version: Some(Version::default()),
        ..Default::default()
    };
    jobs::set_status(tables, None, &mut service, now)?;
    Ok(service)
}

/// Puts a site on a network of the proxy.
fn join_proxy(tables: &Tables, spec: &mut ServiceSpec) -> Result<(), ControlError> {
    let joined = skep_records::proxy_networks::join(tables, spec, |network| &network.id);
    joined.map_err(|why| ControlError::Precondition(why.to_string()))
}

/// Gives an image that the managers keep its digest, and checks that they have it.
fn pin_image(
    tables: &Tables,
    current: Option<&ServiceSpec>,
    spec: &mut ServiceSpec,
) -> Result<(), ControlError> {
    skep_records::swarm_images::pin(tables, spec);
    let checked = skep_records::swarm_images::check(tables, current, spec);
    checked.map_err(|why| ControlError::Precondition(why.to_string()))
}

/// Removes a service.
pub fn delete(tx: &mut Tx, id: &str) -> Result<(), ControlError> {
    let id: ServiceId = id_of(&**wanted::<Service>(tx, id)?)?;
    tx.remove::<Service>(&id)?;
    Ok(())
}

/// Checks the spec against the store: its references exist, its ports are free, and the network for
/// them exists. Call it inside the transaction that writes the service, so that two services cannot
/// get the same port.
fn fits(tables: &Tables, spec: &ServiceSpec, id: &str) -> Result<(), ControlError> {
    has_what_it_needs(tables, spec)?;
    ports::free(tables, spec, id)
}

/// Checks that the objects that the spec refers to exist, as does the ingress network if it needs
/// one. Also checks that no other stack has its host names, its fixed addresses, or its names on
/// the proxy's network.
pub fn has_what_it_needs(tables: &Tables, spec: &ServiceSpec) -> Result<(), ControlError> {
    references::exist(tables, spec)?;
    host_names::free(tables, spec)?;
    fixed_addresses::check_new(tables, spec)?;
    skep_objects::https::project_networks::check(tables, spec)
        .and_then(|()| skep_access::name_conflicts::check_proxy_network(tables, &[spec]))
        .map_err(|why| ControlError::argument(why.to_string()))?;
    if spec_needs_ingress(spec) && ingress(tables).is_none() {
        return Err(ControlError::Precondition(
            "service needs ingress network, but no ingress network is present".into(),
        ));
    }
    Ok(())
}
