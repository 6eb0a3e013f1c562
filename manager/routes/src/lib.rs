//! Reads the routes of this machine from the kernel, in all tables: VPNs often use their own.
//! [`reservations`] keeps the machine's engine from taking the subnets of the swarm.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod reservations;

use std::{
    collections::{BTreeMap, HashMap},
    io,
    net::IpAddr,
};

use ipnet::IpNet;
use skep_netlink::{
    links::{self, Link},
    routes::{self, Kind, Route as KernelRoute},
};
use skep_objects::network::subnets::{is_bridge_of_engine, is_specific_route};
use skep_proto::skep::{MachineRoutes, machine_routes::Route};
use skep_records::machine_routes::ROUTES_MAX;

/// The header of IPv6 is this much longer than that of IPv4, for which older engines leave room.
const IPV6_HEADER_EXTRA_BYTES: u32 = 20;

/// Returns the routes, and the MTU for overlay traffic from the address `data_path`.
/// `has_room_for_ipv6` says whether the engine subtracts the longer header itself.
pub fn read(data_path: Option<IpAddr>, has_room_for_ipv6: bool) -> io::Result<MachineRoutes> {
    let mut routes = routes::list()?;
    routes.retain(|route| route.kind != Kind::Unreachable);
    let links = HashMap::from_iter(links::list()?.into_iter().map(|link| (link.index, link)));

    let is_short_of_room = data_path.is_some_and(|ip| ip.is_ipv6()) && !has_room_for_ipv6;
    let extra_bytes = if is_short_of_room { IPV6_HEADER_EXTRA_BYTES } else { 0 };
    let mtu = link_for(data_path, &routes).and_then(|index| links.get(&index));
    Ok(MachineRoutes {
        node_id: String::new(),
        routes: reported(&routes, &links),
        mtu: mtu.map_or(0, |link| link.mtu.saturating_sub(extra_bytes)),
    })
}

/// Returns the link that has the address. Behind NAT none has it, and that of the default route
/// carries the traffic.
fn link_for(address: Option<IpAddr>, routes: &[KernelRoute]) -> Option<u32> {
    let host = IpNet::from(address?);
    let is_own =
        |route: &&KernelRoute| route.kind == Kind::Local && destination(route) == Some(host);
    let is_default =
        |route: &&KernelRoute| route.bits == 0 && route.gateway.is_some_and(|ip| ip.is_ipv4());
    routes.iter().find(is_own).or_else(|| routes.iter().find(is_default))?.link
}

/// Returns the destinations and gateways, the widest first. Single addresses of IPv6 are left out,
/// because temporary ones change each day.
fn reported(routes: &[KernelRoute], links: &HashMap<u32, Link>) -> Vec<Route> {
    let mut found = BTreeMap::new();
    for route in routes {
        let interface =
            route.link.and_then(|index| links.get(&index)).map_or("", |link| &link.name);
        let is_of_engine = is_bridge_of_engine(interface);
        let nets = destination(route).into_iter().chain(route.gateway.map(IpNet::from));
        for net in nets.filter(is_specific_route) {
            let is_address = net.prefix_len() == net.max_prefix_len();
            if !(is_address && (is_of_engine || net.addr().is_ipv6())) {
                found.entry((net.prefix_len(), net)).or_insert((interface, is_of_engine));
            }
        }
    }
    let widest = found.into_iter().take(ROUTES_MAX);
    let routes = widest.map(|((_, net), (interface, is_bridge_of_engine))| Route {
        subnet: net.to_string(),
        interface: interface.to_owned(),
        is_bridge_of_engine,
    });
    routes.collect()
}

fn destination(route: &KernelRoute) -> Option<IpNet> {
    IpNet::new(route.address, route.bits).ok()
}
