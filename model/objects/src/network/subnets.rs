//! Compares the subnets of the swarm's networks with the routes of its machines.

use ipnet::IpNet;
use skep_proto::swarmkit::{Cluster, Network};

use crate::{cluster::DEFAULT_ADDRESS_POOL, network::is_ingress};

/// The address pools that Skep chooses from, in this order. Engines take their own bridges from
/// 172.17.0.0 upwards, and then from the start of 192.168.0.0/16. The last is for test networks.
const AUTOMATIC_POOLS: [&str; 4] =
    [DEFAULT_ADDRESS_POOL, "172.16.0.0/16", "192.168.128.0/17", "198.18.0.0/16"];
/// Routes with shorter prefixes stand for the default route, as the two halves of a VPN do.
const ROUTE_PREFIX_MIN: u8 = 7;

/// Returns whether the two have an address in common.
pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

/// Returns whether a route to this destination names a network that a subnet could hide.
pub fn is_specific_route(destination: &IpNet) -> bool {
    let is_special = match destination {
        IpNet::V4(net) => net.addr().is_link_local() || net.addr().is_broadcast(),
        IpNet::V6(net) => net.addr().is_unicast_link_local(),
    };
    let address = destination.addr();
    destination.prefix_len() >= ROUTE_PREFIX_MIN
        && !(is_special || address.is_loopback() || address.is_multicast())
}

/// Returns whether the bridge has a name that the engine gives: one that starts with `docker`, or
/// `br-` and a 12-character ID.
pub fn is_bridge_of_engine(interface: &str) -> bool {
    interface.starts_with("docker")
        || interface.strip_prefix("br-").is_some_and(|id| id.len() == 12)
}

/// Returns whether the route is wider than the range, and includes it. A range that somebody has
/// chosen within such a route is taken to be reserved for the swarm.
pub fn is_within(range: &IpNet, route: &IpNet) -> bool {
    route.prefix_len() < range.prefix_len() && route.contains(range)
}

/// Returns the pools that Skep chooses from, in the order of preference.
pub fn automatic_pools() -> impl Iterator<Item = IpNet> {
    AUTOMATIC_POOLS.iter().map(|text| text.parse().expect("the built-in pools are valid"))
}

/// Returns the pools that the operator has chosen. There are none if Skep has chosen the pool.
pub fn chosen_pools(pools: &[String]) -> Vec<IpNet> {
    match pools {
        [only] if AUTOMATIC_POOLS.contains(&only.as_str()) => Vec::new(),
        pools => pools.iter().filter_map(|pool| pool.parse().ok()).collect(),
    }
}

/// Returns the allocated subnets of a network.
pub fn of_network(network: &Network) -> impl Iterator<Item = IpNet> {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    configs.filter_map(|config| config.subnet.parse().ok())
}

/// Returns whether the network's spec names this subnet. That of the ingress network is Skep's.
pub fn is_named(network: &Network, subnet: &IpNet) -> bool {
    let ipam = network.spec.iter().flat_map(|spec| &spec.ipam);
    let mut named = ipam.flat_map(|ipam| &ipam.configs).filter_map(|it| it.subnet.parse().ok());
    !is_ingress(network) && named.any(|named: IpNet| named.trunc() == *subnet)
}

/// Returns whether somebody has placed this subnet of a network within the wider route: by naming
/// the subnet, or the pool from which it comes.
pub fn is_deliberate(
    cluster: Option<&Cluster>,
    network: &Network,
    subnet: &IpNet,
    route: &IpNet,
) -> bool {
    let pools = cluster.map(|it| chosen_pools(&it.default_address_pool)).unwrap_or_default();
    is_named(network, subnet) && is_within(subnet, route)
        || pools.iter().any(|pool| pool.contains(subnet) && is_within(pool, route))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_routes_and_special_ranges_hide_nothing() {
        for (destination, is_specific) in [
            ("10.0.0.0/8", true),
            ("10.0.8.5/32", true),
            ("fc00::/7", true),
            ("0.0.0.0/0", false),
            ("128.0.0.0/1", false),
            ("2000::/3", false),
            ("127.0.0.0/8", false),
            ("169.254.0.0/16", false),
            ("fe80::/64", false),
            ("ff00::/8", false),
        ] {
            let found = is_specific_route(&destination.parse().unwrap());
            assert_eq!(found, is_specific, "{destination}");
        }
    }
}
