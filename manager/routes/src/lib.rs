//! Reads the routes of this machine from the kernel, in all tables: VPNs often use their own.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::{
    collections::{BTreeMap, HashMap},
    io,
    net::IpAddr,
};

use ipnet::IpNet;
use skep_netlink::{DUMP, find, request};
use skep_objects::subnets::{is_bridge_of_engine, is_specific_route};
use skep_proto::skep::{MachineRoutes, machine_routes::Route};
use skep_records::machine_routes::ROUTES_MAX;

/// From the kernel's headers for links and routes.
const RTM_GETLINK: u16 = 18;
const RTM_GETROUTE: u16 = 26;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
/// The header of IPv6 is this much longer than that of IPv4, for which older engines leave room.
const IPV6_HEADER_EXTRA_BYTES: u32 = 20;

struct Link {
    name: String,
    mtu: u32,
}

struct KernelRoute {
    /// `None` for the default route.
    destination: Option<IpNet>,
    gateway: Option<IpAddr>,
    /// 0 for a route with several paths.
    link: u32,
    /// Whether the destination is an address of this machine.
    is_local: bool,
}

/// Returns the routes, and the MTU for overlay traffic from the address `data_path`.
/// `has_room_for_ipv6` says whether the engine subtracts the longer header itself.
pub fn read(data_path: Option<IpAddr>, has_room_for_ipv6: bool) -> io::Result<MachineRoutes> {
    let routes = request(RTM_GETROUTE, DUMP, &[0; 12])?;
    let routes = Vec::from_iter(routes.iter().filter_map(|message| route(message)));
    let links = request(RTM_GETLINK, DUMP, &[0; 16])?;
    let links = HashMap::from_iter(links.iter().filter_map(|message| link(message)));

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
    let own = routes.iter().find(|route| route.is_local && route.destination == Some(host));
    let is_default = |route: &&KernelRoute| {
        route.destination.is_none() && route.gateway.is_some_and(|ip| ip.is_ipv4())
    };
    own.or_else(|| routes.iter().find(is_default)).map(|route| route.link)
}

/// Returns the destinations and gateways, the widest first. Single addresses of IPv6 are left out,
/// because temporary ones change each day.
fn reported(routes: &[KernelRoute], links: &HashMap<u32, Link>) -> Vec<Route> {
    let mut found = BTreeMap::new();
    for route in routes {
        let interface = links.get(&route.link).map_or("", |link| &link.name);
        let is_of_engine = is_bridge_of_engine(interface);
        let nets = route.destination.into_iter().chain(route.gateway.map(IpNet::from));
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

fn route(message: &[u8]) -> Option<KernelRoute> {
    let (&[family, prefix, _, _, _, _, _, kind, ..], attributes) =
        message.split_first_chunk::<12>()?;
    if !matches!(family, AF_INET | AF_INET6) || !matches!(kind, RTN_UNICAST | RTN_LOCAL) {
        return None;
    }
    let destination = find(attributes, RTA_DST).and_then(address);
    Some(KernelRoute {
        destination: destination.and_then(|address| IpNet::new(address, prefix).ok()),
        gateway: find(attributes, RTA_GATEWAY).and_then(address),
        link: find(attributes, RTA_OIF).and_then(number).unwrap_or(0),
        is_local: kind == RTN_LOCAL,
    })
}

fn link(message: &[u8]) -> Option<(u32, Link)> {
    let (header, attributes) = message.split_first_chunk::<16>()?;
    let name = String::from_utf8_lossy(find(attributes, IFLA_IFNAME)?);
    let name = name.trim_end_matches('\0').to_owned();
    Some((number(&header[4..])?, Link { name, mtu: number(find(attributes, IFLA_MTU)?)? }))
}

fn number(bytes: &[u8]) -> Option<u32> {
    bytes.first_chunk().copied().map(u32::from_ne_bytes)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let ipv6 = || <[u8; 16]>::try_from(bytes).map(IpAddr::from).ok();
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).ok().or_else(ipv6)
}
