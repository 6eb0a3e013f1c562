//! Checks for features of stock managers that Skep lacks; see "Not there yet" in
//! docs/reference/swarmkit.md.

use skep_ca::JoinToken;
use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk,
    finding::{counted, shortened},
    title,
};
use skep_proto::{
    network::PREDEFINED_LABEL,
    swarmkit::{Driver, Network},
};

use super::objects;
use crate::inventory::Inventory;

/// Network drivers that Skep knows; no name means the first.
const NETWORK_DRIVERS: [&str; 7] =
    ["overlay", "bridge", "host", "macvlan", "ipvlan", "null", "none"];
/// The IPAM driver that the managers are.
const IPAM_DRIVER: &str = "default";

/// A FIPS cluster admits only nodes that run in FIPS mode.
pub fn fips(inventory: &Inventory) -> Vec<Finding> {
    let tokens =
        inventory.cluster.root_ca.as_ref().and_then(|root_ca| root_ca.join_tokens.as_ref());
    let token = tokens.and_then(|tokens| tokens.manager.parse::<JoinToken>().ok());
    if !inventory.cluster.fips && !token.is_some_and(|token| token.requires_fips()) {
        return Vec::new();
    }
    let what = "the swarm requires FIPS mode, which skepd does not support";
    let advice = "Create a new swarm, and move the services to it.";
    vec![
        Finding::problem(Id::Fips, title!("FIPS mode is not supported"), what)
            .advice(Risk::StopsTasks, advice),
    ]
}

/// Networks of plugins with global scope: new tasks on them would wait.
pub fn network_drivers(inventory: &Inventory) -> Vec<Finding> {
    let is_unknown = |network: &&Network| {
        let spec = network.spec.as_ref();
        let asked = spec.and_then(|spec| spec.driver_config.as_ref());
        let labels = spec.and_then(|spec| spec.annotations.as_ref()).map(|a| &a.labels);
        let name = driver(network.driver_state.as_ref().or(asked));
        let is_node_local = network.ipam.as_ref().is_some_and(|ipam| ipam.configs.is_empty());
        !name.is_empty()
            && !is_node_local
            && !NETWORK_DRIVERS.contains(&name)
            && !labels.is_some_and(|labels| labels.contains_key(PREDEFINED_LABEL))
    };
    let what = "with a plugin driver, which is not supported: new tasks would stay pending";
    networks(inventory, Id::NetworkDriver, what, is_unknown)
}

/// Networks whose addresses a plugin gives out.
pub fn ipam_drivers(inventory: &Inventory) -> Vec<Finding> {
    let is_unknown = |network: &&Network| {
        let ipam = network.spec.as_ref().and_then(|spec| spec.ipam.as_ref());
        !matches!(driver(ipam.and_then(|ipam| ipam.driver.as_ref())), "" | IPAM_DRIVER)
    };
    let what = "with an IPAM plugin, which is not supported: new tasks would stay pending";
    networks(inventory, Id::IpamDriver, what, is_unknown)
}

fn driver(driver: Option<&Driver>) -> &str {
    driver.map_or("", |driver| &driver.name)
}

fn networks(
    inventory: &Inventory,
    id: Id,
    what: &str,
    is_concerned: impl Fn(&&Network) -> bool,
) -> Vec<Finding> {
    let networks: Vec<&Network> = inventory.networks.iter().filter(is_concerned).collect();
    if networks.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = networks.iter().map(|network| network.name()).collect();
    let what = format!("{} {what}: {}", counted(networks.len(), "network"), shortened(&names));
    let advice = "Move the services to overlay networks, and remove these networks.";
    let show = names.iter().map(|name| {
        Action::run(Risk::None, [inventory.program, "network", "inspect", "--verbose", name])
    });
    vec![
        Finding::problem(id, title!("the network's plugin is not supported"), what)
            .advice(Risk::StopsTasks, advice)
            .actions(show)
            .objects(networks.iter().copied().map(objects::network)),
    ]
}

#[cfg(test)]
mod tests {
    use skep_ca::token::RootDigest;
    use skep_proto::swarmkit::{IpamOptions, JoinTokens, NetworkSpec, RootCa};

    use super::*;
    use crate::check::samples::{Sample, brief, named};

    fn network(driver: &str, ipam: &str) -> Network {
        let named_driver = |name: &str| Some(Driver { name: name.into(), ..Default::default() });
        Network {
            id: "network".into(),
            spec: Some(NetworkSpec {
                annotations: named("net"),
                driver_config: named_driver(driver),
                ipam: Some(IpamOptions { driver: named_driver(ipam), ..Default::default() }),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn networks_of_plugins_are_found() {
        let table: [(Network, &[&str]); 6] = [
            (network("", ""), &[]),
            (Network { ipam: Some(IpamOptions::default()), ..network("local-plugin", "") }, &[]),
            (network("overlay", "default"), &[]),
            (network("macvlan", ""), &[]),
            (network("weave", ""), &["network-driver Problem: network"]),
            (network("overlay", "infoblox"), &["ipam-driver Problem: network"]),
        ];
        for (network, expected) in table {
            let mut inventory = Sample::default().inventory();
            inventory.networks.push(network);
            let found = [network_drivers, ipam_drivers].map(|check| check(&inventory)).concat();
            assert_eq!(brief(&found), expected);
        }
    }

    #[test]
    fn a_fips_cluster_is_told_by_its_tokens() {
        for required in [false, true] {
            let manager =
                JoinToken::generate(RootDigest::of(b"root"), required).expose().to_owned();
            let join_tokens = Some(JoinTokens { manager, ..Default::default() });
            let mut inventory = Sample::default().inventory();
            inventory.cluster.root_ca = Some(RootCa { join_tokens, ..Default::default() });
            assert_eq!(!fips(&inventory).is_empty(), required);
        }
    }
}
