//! A host name, or a path of it, belongs to one stack. Within it, a deployment may move the name to
//! another service.

use skep_objects::{https::https_route::claims, labels};
use skep_proto::swarmkit::{Service, ServiceSpec};
use skep_records::https::is_of_dashboard;
use skep_store::{By, Tables};

use crate::control::errors::ControlError;

pub(super) fn free(tables: &Tables, spec: &ServiceSpec) -> Result<(), ControlError> {
    let mut new = claims(spec);
    let Some(annotations) = spec.annotations.as_ref().filter(|_| !new.is_empty()) else {
        return Ok(());
    };
    let claims_of = |service: &Service| service.spec.as_ref().map(claims).unwrap_or_default();
    let stored = tables.find_one::<Service>(By::Name(annotations.name.clone()));
    for known in stored.into_iter().flat_map(|service| claims_of(service)) {
        new.retain(|claim| *claim != known);
    }
    if let Some(claim) = new.iter().find(|claim| is_of_dashboard(tables, &claim.name)) {
        let name = &claim.name;
        return Err(ControlError::argument(format!(
            "the host name {name} belongs to the dashboard; choose another one"
        )));
    }
    let stack = labels::text(spec, labels::STACK);
    let others =
        tables.all::<Service>().filter(|other| stack.is_none() || labels::stack(other) != stack);
    let taken = others.flat_map(|other| claims_of(other)).find(|taken| new.contains(taken));
    // The caller may not be allowed to see the other service.
    taken.map_or(Ok(()), |taken| {
        let what = if taken.path.is_empty() { "host name" } else { "path" };
        Err(ControlError::argument(format!(
            "the {what} {taken} belongs to another service; see 'skep certificate ls'"
        )))
    })
}
