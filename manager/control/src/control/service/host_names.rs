//! A host name belongs to one stack. Within it, a deployment may move the name to another service.

use skep_objects::{https::sites, labels};
use skep_proto::swarmkit::{Service, ServiceSpec};
use skep_store::{By, Tables};

use crate::control::errors::ControlError;

pub(super) fn free(tables: &Tables, spec: &ServiceSpec) -> Result<(), ControlError> {
    let mut new = sites(spec);
    let Some(annotations) = spec.annotations.as_ref().filter(|_| !new.is_empty()) else {
        return Ok(());
    };
    let sites_of = |service: &Service| service.spec.as_ref().map(sites).unwrap_or_default();
    let stored = tables.find_one::<Service>(By::Name(annotations.name.clone()));
    for known in stored.into_iter().flat_map(|service| sites_of(service)) {
        new.retain(|site| site.name != known.name);
    }
    let stack = labels::text(spec, labels::STACK);
    let others =
        tables.all::<Service>().filter(|other| stack.is_none() || labels::stack(other) != stack);
    let taken = others
        .flat_map(|other| sites_of(other))
        .find(|taken| new.iter().any(|site| site.name == taken.name));
    // The caller may not be allowed to see the other service.
    taken.map_or(Ok(()), |taken| {
        Err(ControlError::argument(format!(
            "the host name {} belongs to another service; see 'skep certificate ls'",
            taken.name
        )))
    })
}
