//! The interfaces through which visitors come, and those behind which containers are.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use skep_netlink::{
    links,
    routes::{self, Kind, MAIN_TABLE},
};
use skep_objects::network::subnets::is_bridge_of_engine;

/// The interface of the default route, or else the first one that is not the engine's.
pub struct Uplink {
    pub interface: String,
    /// Behind NAT, this is not the address that visitors know.
    pub address: Ipv4Addr,
}

/// The main routing table for IPv4.
#[derive(Default)]
pub struct Routes(pub Vec<Route>);

pub struct Route {
    pub interface: String,
    pub destination: Ipv4Net,
    pub metric: u32,
}

impl Uplink {
    pub fn find() -> Option<Uplink> {
        Uplink::find_in(&Routes::read())
    }

    pub fn find_in(routes: &Routes) -> Option<Uplink> {
        let default = routes.interface_to(Ipv4Addr::UNSPECIFIED);
        let all = if_addrs::get_if_addrs().ok()?.into_iter();
        let own = all
            .filter(|interface| !interface.is_loopback() && !is_bridge_of_engine(&interface.name));
        let uplinks = own.filter_map(|interface| match interface.ip() {
            IpAddr::V4(address) => Some(Uplink { interface: interface.name, address }),
            IpAddr::V6(_) => None,
        });
        uplinks.min_by_key(|uplink| Some(uplink.interface.as_str()) != default)
    }
}

impl Routes {
    pub fn read() -> Routes {
        let links = links::list().unwrap_or_default();
        let all = routes::list().unwrap_or_default().into_iter();
        let main = all.filter(|route| route.table == MAIN_TABLE && route.kind == Kind::Unicast);
        let routes = main.filter_map(|route| {
            let IpAddr::V4(address) = route.address else { return None };
            Some(Route {
                interface: links.iter().find(|link| Some(link.index) == route.link)?.name.clone(),
                destination: Ipv4Net::new(address, route.bits).ok()?,
                metric: route.metric,
            })
        });
        Routes(routes.collect())
    }

    pub fn interface_to(&self, address: Ipv4Addr) -> Option<&str> {
        let routes = self.0.iter().filter(|route| route.destination.contains(&address));
        let best = routes.min_by_key(|route| (route.destination.hostmask(), route.metric));
        best.map(|route| route.interface.as_str())
    }
}
