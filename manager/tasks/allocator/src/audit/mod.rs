//! Consistency checks of stored allocations, with each other and with the allocation cache. Pure,
//! and independent of the allocator: it reads the objects itself, so that it does not repeat the
//! allocator's mistakes.
//!
//! An owner keeps its addresses until it ends: a task in a state past RUNNING has none.

mod cache;
mod finding;
mod networks;
mod objects;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use skep_objects::service::is_ingress_port;
use skep_proto::{
    ids::ServiceId,
    swarmkit::{PortConfig, Service, port_config::Protocol},
};
use skep_store::Tables;

pub use cache::compare;
pub use finding::Finding;
use networks::Networks;
use objects::Assignees;

/// Returns all inconsistencies in the allocations of these tables. Those that may be transient come
/// last.
pub fn audit(tables: &Tables) -> Vec<Finding> {
    let mut findings = Vec::new();
    let networks = Networks::of(tables, &mut findings);
    Assignees::of(tables, &networks, &mut findings);
    ports(tables, &mut findings);
    findings.sort();
    findings.dedup();
    findings.sort_by_key(Finding::may_pass);
    findings
}

/// Reports ingress ports that more than one service holds.
fn ports(tables: &Tables, findings: &mut Vec<Finding>) {
    let mut held: BTreeMap<(i32, u32), ServiceId> = BTreeMap::new();
    for service in tables.all::<Service>() {
        let Ok(id) = service.id.parse() else { continue };
        let ports = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        for port in ports.filter(|port| is_ingress_port(port) && port.published_port != 0) {
            if let Some(one) = held.insert((port.protocol, port.published_port), id) {
                findings.push(Finding::PortTwice {
                    port: port.published_port,
                    protocol: protocol(port),
                    one,
                    other: id,
                });
            }
        }
    }
}

fn protocol(port: &PortConfig) -> &'static str {
    match Protocol::try_from(port.protocol) {
        Ok(Protocol::Tcp) => "tcp",
        Ok(Protocol::Udp) => "udp",
        Ok(Protocol::Sctp) => "sctp",
        Err(_) => "unknown protocol",
    }
}
