//! No address and no port has two owners.

use std::collections::BTreeMap;

use skep_objects::task::{has_ended, is_wanted};
use skep_proto::swarmkit::{
    Endpoint, NetworkAttachment, Node, Service, Task, port_config::PublishMode,
};

use super::change::Change;
use crate::Violation;

/// An address or a port, where it is unique.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim<'a> {
    Address(&'a str),
    IngressPort(u32),
    HostPort { node: &'a str, port: u32 },
}

pub fn check(change: &Change) -> Result<(), Violation> {
    let tables = change.new;
    let mut claims: Vec<(Claim, &str)> = Vec::new();
    for node in tables.all::<Node>() {
        claims.extend(addresses(&node.attachments).map(|claim| (claim, &*node.id)));
    }

    for service in tables.all::<Service>() {
        let endpoint = service.endpoint.as_deref();
        let virtual_ips = endpoint.into_iter().flat_map(|endpoint| &endpoint.virtual_ips);
        let all = virtual_ips
            .map(|ip| Claim::Address(&ip.addr))
            .chain(ports(endpoint, PublishMode::Ingress).map(Claim::IngressPort));
        claims.extend(all.map(|claim| (claim, &*service.id)));
    }

    for task in tables.all::<Task>().filter(|task| !has_ended(task)) {
        claims.extend(addresses(&task.networks).map(|claim| (claim, &*task.id)));
        if is_wanted(task)
            && !change.restored.contains(&task.id)
            && task.status.as_ref().is_some_and(|status| status.port_status.is_some())
        {
            let ports = ports(task.endpoint.as_deref(), PublishMode::Host);
            claims.extend(
                ports.map(|port| (Claim::HostPort { node: &task.node_id, port }, &*task.id)),
            );
        }
    }

    let mut owners = BTreeMap::new();
    for (claim, owner) in &claims {
        if let Some(other) = owners.insert(claim, owner) {
            return Err(violation!("{claim:?} belongs to {other} and to {owner}"));
        }
    }
    Ok(())
}

/// The networks of a history do not overlap.
fn addresses(attachments: &[NetworkAttachment]) -> impl Iterator<Item = Claim<'_>> {
    attachments.iter().flat_map(|attachment| &attachment.addresses).map(|addr| Claim::Address(addr))
}

pub fn ports(endpoint: Option<&Endpoint>, mode: PublishMode) -> impl Iterator<Item = u32> {
    let all = endpoint.into_iter().flat_map(|endpoint| &endpoint.ports);
    all.filter(move |port| port.publish_mode() == mode).map(|port| port.published_port)
}
