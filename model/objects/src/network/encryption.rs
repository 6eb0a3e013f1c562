//! Whether overlay traffic is encrypted by default. It is if it runs between public addresses.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use skep_input::InvalidValue;
use skep_proto::{
    pairing::{DATA_PATH_LABEL, label},
    swarmkit::{Network, NetworkSpec, Node},
};
use skep_store::Tables;

use crate::{
    cluster, names,
    network::overlay::ENCRYPTED_OPTION,
    node::{is_engine, machines, stock_manager},
};

/// The switch of the cluster. Without it, the addresses of the machines decide.
pub const LABEL: &str = "skep.encrypt-networks";

/// Ranges that are not on the Internet, besides the private ones: that of carrier-grade NAT, which
/// Tailscale uses, and two for test networks.
const OTHER_LOCAL_RANGES: [Ipv4Net; 3] = [
    Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 0, 2, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15),
];

/// Returns whether traffic to this address may cross the Internet: it is not private, link-local,
/// loopback, unspecified or in another local range.
pub fn is_public(ip: IpAddr) -> bool {
    let is_local = match ip.to_canonical() {
        IpAddr::V4(ip) => {
            ip.is_private()
                || ip.is_link_local()
                || OTHER_LOCAL_RANGES.iter().any(|range| range.contains(&ip))
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    !is_local && !ip.to_canonical().is_loopback() && !ip.is_unspecified()
}

/// Returns the engines whose overlay traffic uses a public address.
pub fn public_engines(tables: &Tables) -> impl Iterator<Item = &Node> {
    engines(tables).filter(|node| data_path(node).is_some_and(is_public))
}

/// Returns the value of the switch; `None` if it is not set.
pub fn setting(tables: &Tables) -> Option<bool> {
    cluster::switch(cluster::get(tables).map(|cluster| &**cluster), LABEL)
}

/// Whether new overlay networks are encrypted. A takeover changes no default before it has ended.
pub fn is_default(tables: &Tables) -> bool {
    setting(tables).unwrap_or_else(|| {
        public_engines(tables).next().is_some() && stock_manager(tables).is_none()
    })
}

/// Returns whether the network spec has the driver option that encrypts overlay traffic, with any
/// value.
pub fn is_encrypted(spec: &NetworkSpec) -> bool {
    spec.driver_config.as_ref().is_some_and(|driver| driver.options.contains_key(ENCRYPTED_OPTION))
}

/// Gives the spec of an overlay network the option.
pub fn encrypt(spec: &mut NetworkSpec) {
    if is_overlay(spec) {
        let driver = spec.driver_config.get_or_insert_default();
        "overlay".clone_into(&mut driver.name);
        driver.options.entry(ENCRYPTED_OPTION.to_owned()).or_default();
    }
}

/// Returns the sorted names of the overlay networks without encryption.
pub fn plain_networks(tables: &Tables) -> Vec<&str> {
    let is_plain = |spec: &NetworkSpec| is_overlay(spec) && !is_encrypted(spec);
    let plain =
        tables.all::<Network>().filter(|network| network.spec.as_ref().is_some_and(is_plain));
    let mut all = Vec::from_iter(plain.map(|network| names::network(network)));
    all.sort_unstable();
    all
}

/// Fails if a new machine that calls from this address would exchange plain traffic with the others
/// over the Internet.
pub fn check_joiner(tables: &Tables, ip: IpAddr) -> Result<(), InvalidValue> {
    let has_address = |node: &Node| address(node) == Some(ip.to_canonical());
    let has_vpn = |node: &Node| {
        label(node, DATA_PATH_LABEL).is_some() && !data_path(node).is_some_and(is_public)
    };
    // The second program of a machine adds no traffic, and neither does the first engine.
    if !is_public(ip)
        || setting(tables) == Some(false)
        || tables.all::<Node>().any(|node| has_address(node))
        || engines(tables).all(has_vpn)
    {
        return Ok(());
    }

    let plain = plain_networks(tables);
    let Some(first) = plain.first() else { return Ok(()) };
    Err(InvalidValue::new(format!(
        "{ip} is a public address, and {} of the swarm's networks are not encrypted, such as \
         {first}. Follow 'Encrypt the networks of a swarm' in docs/guides/networks.md. If the \
         path between the machines is private, run 'skep swarm update --encrypt-networks=false' \
         on a manager",
        plain.len()
    )))
}

/// Returns the machines that run an engine.
pub fn engines(tables: &Tables) -> impl Iterator<Item = &Node> {
    machines(tables).filter(|node| is_engine(node))
}

fn is_overlay(spec: &NetworkSpec) -> bool {
    let driver = spec.driver_config.as_ref().map_or("", |driver| driver.name.as_str());
    matches!(driver, "" | "overlay") && spec.config_from.is_none()
}

fn address(node: &Node) -> Option<IpAddr> {
    node.status.as_ref()?.addr.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

fn data_path(node: &Node) -> Option<IpAddr> {
    label(node, DATA_PATH_LABEL).and_then(|text| text.parse().ok()).or_else(|| address(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_on_the_internet_are_public() {
        let public = "203.0.113.1 8.8.8.8 2001:db8::1 ::ffff:203.0.113.1 172.32.0.1";
        let others = "10.0.0.1 172.16.0.1 192.168.1.1 100.100.1.1 127.0.0.1 0.0.0.0 fd77::1 ::1 \
                      fe80::1 ::ffff:10.0.0.1 169.254.1.1";
        for (list, expected) in [(public, true), (others, false)] {
            for text in list.split_whitespace() {
                assert_eq!(is_public(text.parse().unwrap()), expected, "{text}");
            }
        }
    }
}
