//! Checks the fixed addresses of a service against its networks, and against their other users.

use std::net::IpAddr;

use skep_objects::{
    names,
    network::fixed_addresses::{self, check_in_subnet, parse},
    node::stock_manager,
    task::{has_ended, is_attachment},
    volumes::spec_name,
};
use skep_proto::swarmkit::{Network, NetworkAttachment, Node, Service, ServiceSpec, Task};
use skep_store::{By, Tables};

use crate::control::errors::ControlError;

/// Refuses each address that the service does not have yet, and cannot get.
pub(super) fn check_new(tables: &Tables, spec: &ServiceSpec) -> Result<(), ControlError> {
    for fixed @ (target, address) in fixed_addresses::of(spec) {
        let name = spec_name(spec);
        let stored = tables.find_one::<Service>(By::Name(name.to_owned()));
        let Some(network) = tables.get_text::<Network>(target) else { continue };
        if stored.is_some_and(|stored| has(stored, fixed)) {
            continue;
        }

        if let Some(manager) = stock_manager(tables) {
            return Err(ControlError::Precondition(format!(
                "the manager {} is Docker's own, and would drop the fixed address {address} in an update; first finish the takeover",
                names::hostname(manager)
            )));
        }
        let asked = network.spec.as_ref().and_then(|spec| spec.ipam.as_ref());
        let configs = asked.map_or(&[][..], |ipam| &ipam.configs);
        check_in_subnet(address, names::network(network), configs)
            .map_err(|why| ControlError::argument(why.to_string()))?;
        if let Some(conflict) = conflict(tables, network, address, stored.map(|it| &*it.id)) {
            return Err(ControlError::argument(format!("the fixed address {address} {conflict}")));
        }
    }
    Ok(())
}

fn has(service: &Service, fixed: (&str, IpAddr)) -> bool {
    service.spec.iter().flat_map(fixed_addresses::of).any(|other| other == fixed)
}

/// Says who else has the address, and what to do. A plain container does not count, because an
/// adoption stops it after this check.
fn conflict(
    tables: &Tables,
    network: &Network,
    address: IpAddr,
    own_id: Option<&str>,
) -> Option<String> {
    let by = By::ReferencedNetwork(network.id.parse().ok()?);
    let is_it = |text: &String| parse(text) == Some(address);
    let is_among = |attachments: &[NetworkAttachment]| {
        let here =
            |it: &&NetworkAttachment| it.network.as_ref().is_some_and(|n| n.id == network.id);
        attachments.iter().filter(here).flat_map(|it| &it.addresses).any(is_it)
    };
    let in_use = |assignee: String| {
        Some(format!(
            "is in use by {assignee}; choose another, or first remove the services of network {}, as with 'skep down'",
            names::network(network)
        ))
    };

    for service in tables.find::<Service>(by.clone()).filter(|it| Some(&*it.id) != own_id) {
        let name = names::service(service);
        if has(service, (&network.id, address)) {
            return Some(format!(
                "belongs to service {name}; choose another, or first run 'skep service rm {name}'"
            ));
        }
        let mut virtual_ips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
        if virtual_ips.any(|ip| ip.network_id == network.id && is_it(&ip.addr)) {
            return in_use(format!("service {name}"));
        }
    }

    // The task of a removed service is about to end.
    let stays = |task: &Task| {
        !has_ended(task)
            && !is_attachment(task)
            && Some(&*task.service_id) != own_id
            && tables.get_text::<Service>(&task.service_id).is_some()
    };
    if let Some(task) = tables.find::<Task>(by).find(|it| stays(it) && is_among(&it.networks)) {
        return in_use(format!("task {}", names::task(task)));
    }
    let node = tables.all::<Node>().find(|node| is_among(&node.attachments))?;
    in_use(format!("node {}", names::hostname(node)))
}
