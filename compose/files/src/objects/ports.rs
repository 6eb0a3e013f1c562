//! Published ports of a service.

use indexmap::IndexMap;
use skep_proto::swarmkit::PortConfig;

use crate::{
    Error,
    forms::{Entry, port},
};

/// Maximum number of ports per service. More would exceed the size limit of a spec.
const PORTS_MAX: usize = 10_000;

/// Reads the ports of a service, sorted by published port. If two overlap, the later one wins.
pub fn published(service: &Entry) -> Result<Vec<PortConfig>, Error> {
    let mut all = IndexMap::new();
    let key = |port: &PortConfig| (port.published_port, port.target_port, port.protocol);
    let ports = service.get("ports");
    for port in ports.iter().map(Entry::items).collect::<Result<Vec<_>, _>>()?.into_iter().flatten()
    {
        all.extend(port::published(&port)?.into_iter().map(|port| (key(&port), port)));
        if all.len() > PORTS_MAX {
            return Err(port.refuse(format_args!("more than {PORTS_MAX} published ports")));
        }
    }
    let mut all = Vec::from_iter(all.into_values());
    all.sort_by_key(|port| port.published_port);
    Ok(all)
}
