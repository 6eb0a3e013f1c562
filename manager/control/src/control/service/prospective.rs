//! A service as creating or updating it would store it: checked in the same way, and not stored.

use skep_proto::{
    prost_types::Timestamp,
    skep::SpecChange,
    swarmkit::{Service, ServiceSpec, Version},
};
use skep_store::{By, Kind, Object, StoreError, Tables};

use super::{
    super::{errors::ControlError, validate, wanted},
    update::next_service,
};

/// The placeholder for the ID that a service would get. Real IDs are longer.
const NO_ID: &str = "planned";

/// Returns the service as it would be stored, without writing it. An empty ID means a new service.
/// A version, if given, must be that of the stored service.
pub fn prospective(
    tables: &Tables,
    service_id: &str,
    version: Option<Version>,
    spec: &Option<ServiceSpec>,
    change: SpecChange,
) -> Result<Service, ControlError> {
    let spec = validate::service_spec(spec)?;
    if service_id.is_empty() {
        return created(tables, spec);
    }
    let service = wanted::<Service>(tables, service_id)?;
    let stored = service.meta().and_then(|meta| meta.version).unwrap_or_default();
    if let Some(given) = version
        && given != stored
    {
        let (kind, id) = (Kind::Service, service.id.clone());
        let (stored, given) = (stored.index, given.index);
        return Err(StoreError::OutOfSequence { kind, id, stored, given }.into());
    }
    let next = next_service(tables, service, spec, change, 0, Timestamp::default())?;
    super::fits(tables, next.service.spec.as_ref().unwrap_or(spec), &service.id)?;
    Ok(next.service)
}

fn created(tables: &Tables, spec: &ServiceSpec) -> Result<Service, ControlError> {
    super::fits(tables, spec, NO_ID)?;
    let name = spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
    if tables.find_one::<Service>(By::Name(name.clone())).is_some() {
        return Err(StoreError::NameConflict { kind: Kind::Service, name }.into());
    }
    super::new_service(tables, NO_ID.to_owned(), spec, Timestamp::default())
}
