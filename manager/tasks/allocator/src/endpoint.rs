//! Endpoints of services: published ports, and a virtual address in each network.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use skep_objects::{network::fixed_addresses, service::is_ingress_port};
use skep_proto::{
    ids::{NetworkId, ServiceId},
    swarmkit::{
        Endpoint, EndpointSpec, Network, Service, ServiceSpec, endpoint::VirtualIp,
        endpoint_spec::ResolutionMode,
    },
};
use skep_store::Tables;

use super::{
    BlockReason,
    block_reason::WakeCondition,
    cache::{Allocations, add_freed_address, virtual_addresses},
    ipam::Owner,
    network::{self, Kind},
    ports::PortTable,
};

/// Returns whether the service's endpoint has the ports and the virtual addresses that its spec
/// asks for.
pub(super) fn is_current(
    tables: &Tables,
    allocations: &mut Allocations,
    service: &Service,
) -> bool {
    has_ports(service) && has_addresses(tables, allocations, service)
}

/// Whether the service has the ports that its spec asks for.
pub(super) fn has_ports(service: &Service) -> bool {
    let asked = asked(service);
    match (&service.endpoint, asked) {
        (None, None) => true,
        (Some(endpoint), None) => endpoint.spec.is_none() && endpoint.ports.is_empty(),
        (Some(endpoint), Some(_)) => {
            endpoint.spec.as_ref() == asked
                && endpoint
                    .ports
                    .iter()
                    .filter(|p| is_ingress_port(p))
                    .all(|p| p.published_port != 0)
        }
        (None, Some(_)) => false,
    }
}

/// Whether the service has a virtual address in each network that it should, and no others.
fn has_addresses(tables: &Tables, allocations: &mut Allocations, service: &Service) -> bool {
    let had = service.endpoint.as_ref().map_or(&[][..], |endpoint| &endpoint.virtual_ips);
    if !is_virtual(service) {
        return had.is_empty();
    }
    let ingress = if skep_objects::service::needs_ingress(service) {
        match allocations.ingress(tables) {
            Some(ingress) => Some(ingress.id.as_str()),
            None => return false,
        }
    } else {
        None
    };
    let targets = skep_objects::service::networks(service);
    let wanted = |id: &str| ingress == Some(id) || targets.iter().any(|config| config.target == id);
    let has = |id: &str| {
        had.iter().any(|vip| {
            let local = || {
                let network = tables.get_text::<Network>(id);
                network.is_some_and(|network| matches!(Kind::of(network), Kind::Local(_)))
            };
            vip.network_id == id && (!vip.addr.is_empty() || local())
        })
    };
    had.iter().all(|vip| wanted(&vip.network_id))
        && ingress.is_none_or(has)
        && targets.iter().all(|config| has(&config.target))
}

/// Returns the service with the endpoint that its spec asks for, and the virtual addresses to
/// release once the service is written.
///
/// `networks` are the service's allocated networks, with the ingress network first. `ports` is the
/// port table of this transaction, built on demand. On an error the allocations are unchanged.
pub(super) fn with_endpoint(
    tables: &Tables,
    allocations: &mut Allocations,
    service: &Service,
    networks: &[(NetworkId, Arc<Network>)],
    ports: &mut Option<PortTable>,
) -> Result<(Service, Vec<(NetworkId, IpAddr)>), BlockReason> {
    let Ok(id) = service.id.parse::<ServiceId>() else { return Ok((service.clone(), Vec::new())) };
    let had = service.endpoint.clone().unwrap_or_default();
    let allocated = match asked(service) {
        None => Vec::new(),
        _ if has_ports(service) => had.ports.clone(),
        Some(spec) if !spec.ports.iter().any(is_ingress_port) => spec.ports.clone(),
        Some(spec) => {
            let ports = ports.get_or_insert_with(|| PortTable::of(tables));
            ports.assign(id, spec, &had.ports, &mut allocations.cursor)?
        }
    };
    let addresses = addresses(allocations, id, service, &had.virtual_ips, networks);
    // Its ports are not written either.
    let (virtual_ips, freed) = addresses.inspect_err(|_| *ports = None)?;
    let endpoint = Endpoint { spec: asked(service).cloned(), ports: allocated, virtual_ips };
    // An empty endpoint is stored as none.
    let endpoint = (endpoint != Endpoint::default()).then(|| endpoint.into());
    Ok((Service { endpoint, ..service.clone() }, freed))
}

type Freed = Vec<(NetworkId, IpAddr)>;

fn addresses(
    allocations: &mut Allocations,
    id: ServiceId,
    service: &Service,
    had: &[VirtualIp],
    networks: &[(NetworkId, Arc<Network>)],
) -> Result<(Vec<VirtualIp>, Freed), BlockReason> {
    let networks = if is_virtual(service) { networks } else { &[] };
    let wanted = |vip: &&VirtualIp| {
        networks.iter().any(|(id, network)| {
            vip.network_id == id.as_str()
                && (!vip.addr.is_empty() || Kind::of(network) != Kind::Overlay)
        })
    };
    // Existing addresses stay, in their order.
    let mut vips: Vec<VirtualIp> = had.iter().filter(wanted).cloned().collect();
    let freed = had.iter().filter(|vip| !wanted(vip));
    let freed = freed
        .filter_map(|vip| Some((vip.network_id.parse().ok()?, fixed_addresses::parse(&vip.addr)?)));
    let freed = freed.collect();
    let mut allocated = Vec::new();
    for (network_id, network) in networks {
        if vips.iter().any(|vip| vip.network_id == network_id.as_str()) {
            continue;
        }
        let mut vip = VirtualIp { network_id: network_id.to_string(), addr: String::new() };
        if Kind::of(network) == Kind::Overlay {
            match allocations.ipam.assign(network_id, Owner::Service(id), None) {
                Ok(address) => {
                    allocated.push((*network_id, address.addr()));
                    vip.addr = address.to_string();
                }
                Err(source) => {
                    allocations.release(Owner::Service(id), allocated);
                    let network = network::name(network).into_owned();
                    return Err(BlockReason::Addresses { network, source: Box::new(source) });
                }
            }
        }
        vips.push(vip);
    }
    Ok((vips, freed))
}

/// Sets the service's endpoint if its spec gives a number for every ingress port. The caller must
/// have checked in the same transaction that the ports are free. The allocator adds the virtual
/// addresses later.
pub fn with_static_ports(service: Service) -> Service {
    let chosen = |spec: &EndpointSpec| {
        spec.ports.iter().all(|p| !is_ingress_port(p) || p.published_port != 0)
    };
    let Some(spec) = asked(&service).filter(|spec| chosen(spec)).cloned() else { return service };
    let mut service = service;
    let endpoint = service.endpoint.get_or_insert_default();
    endpoint.ports.clone_from(&spec.ports);
    endpoint.spec = Some(spec);
    service
}

/// Adds the addresses and ports that the change frees.
pub(super) fn add_freed(old: &Service, new: Option<&Service>, freed: &mut BTreeSet<WakeCondition>) {
    if new.is_some_and(|new| new.endpoint == old.endpoint) {
        return;
    }
    let kept: Vec<_> = new.into_iter().flat_map(virtual_addresses).collect();
    for (network, address) in virtual_addresses(old).filter(|had| !kept.contains(had)) {
        add_freed_address(network, address, freed);
    }
    let ports = |service: &Service| {
        let ports = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let held = ports.filter(|port| is_ingress_port(port) && port.published_port != 0);
        held.map(|port| (port.protocol, port.published_port)).collect::<Vec<_>>()
    };
    let kept = new.map(ports).unwrap_or_default();
    for (protocol, port) in ports(old).into_iter().filter(|had| !kept.contains(had)) {
        freed.insert(WakeCondition::Port(protocol, port));
        freed.insert(WakeCondition::AnyPort);
    }
}

/// Whether the service's name resolves to a virtual address, and not to those of its tasks.
fn is_virtual(service: &Service) -> bool {
    asked(service).is_none_or(|spec| spec.mode() == ResolutionMode::Vip)
}

fn asked(service: &Service) -> Option<&EndpointSpec> {
    let spec: &ServiceSpec = service.spec.as_ref()?;
    spec.endpoint.as_ref()
}
