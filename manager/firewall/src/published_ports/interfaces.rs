//! The interfaces through which visitors come, and those behind which containers are.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr},
};

pub use skep_objects::subnets::is_bridge_of_engine as is_of_engine;

/// The interface of the default route, or else the first one that is not the engine's.
pub struct Uplink {
    pub interface: String,
    /// Behind NAT, this is not the address that visitors know.
    pub address: Ipv4Addr,
}

/// The main routing table for IPv4.
#[derive(Default)]
pub struct Routes(Vec<Route>);

struct Route {
    interface: String,
    network: u32,
    mask: u32,
    metric: u32,
}

impl Uplink {
    pub fn find() -> Option<Uplink> {
        Uplink::find_in(&Routes::read())
    }

    pub fn find_in(routes: &Routes) -> Option<Uplink> {
        let default = routes.interface_to(Ipv4Addr::UNSPECIFIED);
        let all = if_addrs::get_if_addrs().ok()?.into_iter();
        let own =
            all.filter(|interface| !interface.is_loopback() && !is_of_engine(&interface.name));
        let uplinks = own.filter_map(|interface| match interface.ip() {
            IpAddr::V4(address) => Some(Uplink { interface: interface.name, address }),
            IpAddr::V6(_) => None,
        });
        uplinks.min_by_key(|uplink| Some(uplink.interface.as_str()) != default)
    }
}

impl Routes {
    pub fn read() -> Routes {
        Routes::parse(&fs::read_to_string("/proc/net/route").unwrap_or_default())
    }

    pub fn parse(table: &str) -> Routes {
        // The kernel prints the bytes of an address as a number in the machine's order.
        let address = |hex| u32::from_str_radix(hex, 16).ok().map(u32::from_be);
        let routes = table.lines().filter_map(|line| {
            let columns = Vec::from_iter(line.split_whitespace());
            let [interface, network, _, _, _, _, metric, mask, ..] = columns[..] else {
                return None;
            };
            Some(Route {
                interface: interface.to_owned(),
                network: address(network)?,
                mask: address(mask)?,
                metric: metric.parse().ok()?,
            })
        });
        Routes(routes.collect())
    }

    pub fn interface_to(&self, address: Ipv4Addr) -> Option<&str> {
        let routes = self.0.iter().filter(|route| address.to_bits() & route.mask == route.network);
        let best = routes.min_by_key(|route| (route.mask.count_zeros(), route.metric));
        best.map(|route| route.interface.as_str())
    }
}
