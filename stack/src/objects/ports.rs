//! Published ports of a service.

use skep_proto::swarmkit::PortConfig;

use crate::{
    Error,
    forms::{Entry, port},
};

/// Maximum number of ports per service. More would exceed the size limit of a spec.
const PORTS_MAX: usize = 10_000;

/// The ports of a service, sorted by published port.
pub fn published(service: &Entry) -> Result<Vec<PortConfig>, Error> {
    let mut all = Vec::new();
    let ports = service.get("ports");
    for port in ports.iter().map(Entry::items).collect::<Result<Vec<_>, _>>()?.into_iter().flatten()
    {
        all.extend(port::published(&port)?);
        if all.len() > PORTS_MAX {
            return Err(port.refuse(format_args!("more than {PORTS_MAX} published ports")));
        }
    }
    all.sort_by_key(|port| port.published_port);
    Ok(all)
}
