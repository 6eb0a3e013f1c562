//! Compares the routes of a new machine with the subnets of the swarm's networks.

use std::net::IpAddr;

use ipnet::IpNet;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
    question,
};
use skep_diagnosis::finding::shortened;
use skep_objects::{names, network::subnets};
use skep_proto::swarmkit::{Cluster, Network};

use super::machine::{Machine, failed, run};

/// The script that creates `docker_gwbridge`.
const GATEWAY_BRIDGE: &str = include_str!("gateway_bridge.sh");
/// The ranges from which engines take their bridges by default.
const BRIDGE_POOLS: [&str; 2] = ["172.16.0.0/12", "192.168.0.0/16"];

/// Lists the networks of the swarm.
pub async fn networks(swarm: &Connection) -> Result<Vec<Network>, Failure> {
    Network::list(swarm, Selection::default()).await.map_err(Failure::call("list the networks"))
}

/// Keeps the bridge that the engine creates at the join out of the swarm's subnets. By default it
/// would get 172.18.0.0/16, which is also the range of many adopted projects.
pub async fn create_gateway_bridge(machine: &Machine, networks: &[Network]) -> Result<(), Failure> {
    let pools = Vec::from_iter(BRIDGE_POOLS.iter().filter_map(|pool| pool.parse().ok()));
    let routes = Vec::from_iter(machine.facts.routes.iter().filter_map(|line| destination(line)));
    let overlaps_any = |all: &[IpNet], subnet| all.iter().any(|it| subnets::overlap(it, &subnet));
    let named = networks.iter().flat_map(|network| {
        subnets::of_network(network).filter(move |subnet| subnets::is_named(network, subnet))
    });
    // The engine keeps away from the machine's routes by itself.
    let reserved = named.filter(|it| overlaps_any(&pools, *it) && !overlaps_any(&routes, *it));
    let reserved = Vec::from_iter(reserved.map(|subnet| subnet.to_string()));
    if reserved.is_empty() {
        return Ok(());
    }
    let arguments = Vec::from_iter(reserved.iter().map(String::as_str));
    let created = run(&machine.host, GATEWAY_BRIDGE, &arguments).await;
    created.map(drop).map_err(failed(&machine.host, "create docker_gwbridge"))
}

/// Asks before a machine joins whose own networks are hidden by those of the swarm. They can get
/// other subnets only after the join, when the swarm knows its routes.
pub async fn confirm_overlaps(
    swarm: &Connection,
    machine: &Machine,
    networks: &[Network],
    is_confirmed: bool,
) -> Result<(), Failure> {
    let cluster = skep_ctl_operations::cluster::cluster(swarm).await?;
    let found = overlaps(&machine.facts.routes, networks, Some(&cluster));
    if found.is_empty() {
        return Ok(());
    }

    let what = format!(
        "{} has routes that the swarm's networks would hide from containers: {}. After the join, \
         'skep doctor' says how to replace these networks",
        machine.host.host,
        shortened(&found)
    );
    if is_confirmed {
        eprintln!("Warning: {what}");
        return Ok(());
    }
    question::confirm(&format!("{what}. Add it?"), &format!("{what}. Nothing was changed"))
}

/// Describes the first overlap of each network with these lines of `ip route`.
fn overlaps(lines: &[String], networks: &[Network], cluster: Option<&Cluster>) -> Vec<String> {
    let mut routes = Vec::from_iter(lines.iter().filter_map(|line| destination(line)));
    routes.sort_by_key(IpNet::prefix_len);
    let describe = |network: &Network| {
        subnets::of_network(network).find_map(|subnet| {
            let route = routes.iter().find(|route| {
                subnets::overlap(route, &subnet)
                    && !subnets::is_deliberate(cluster, network, &subnet, route)
            })?;
            Some(format!("{route} overlaps {} ({subnet})", names::network(network)))
        })
    };
    networks.iter().filter_map(describe).collect()
}

/// Returns the destination of a route, or an address of the machine. A line of any other kind
/// begins with a word.
fn destination(line: &str) -> Option<IpNet> {
    let text = line.strip_prefix("local ").unwrap_or(line).split_whitespace().next()?;
    let net = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
    net.filter(subnets::is_specific_route)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, IpamConfig, IpamOptions, NetworkSpec};

    use super::*;

    #[test]
    fn only_a_route_or_an_address_within_reach_of_a_subnet_is_an_overlap() {
        let annotations = Some(Annotations { name: "shop".into(), ..Default::default() });
        let configs = vec![IpamConfig { subnet: "10.0.8.0/24".into(), ..Default::default() }];
        let network = Network {
            spec: Some(NetworkSpec { annotations, ..Default::default() }),
            ipam: Some(IpamOptions { configs, driver: None }),
            ..Default::default()
        };
        for (line, route) in [
            ("10.0.0.0/16 via 10.0.0.1 dev eth1", Some("10.0.0.0/16")),
            ("10.0.8.7 dev tailscale0 table 52", Some("10.0.8.7/32")),
            ("local 10.0.8.5 dev eth0 table local proto kernel", Some("10.0.8.5/32")),
            ("10.0.9.0/24 dev eth0 proto kernel scope link src 10.0.9.5", None),
            ("default via 192.0.2.1 dev eth0", None),
            ("0.0.0.0/1 dev tun0", None),
            ("blackhole 10.0.0.0/8", None),
        ] {
            let found = overlaps(&[line.to_owned()], std::slice::from_ref(&network), None);
            let expected = route.map(|route| format!("{route} overlaps shop (10.0.8.0/24)"));
            assert_eq!(found, Vec::from_iter(expected), "{line}");
        }
    }
}
