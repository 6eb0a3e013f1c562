//! Advice for tasks that wait for an address. Pure.

use skep_allocator::REPLACE_INGRESS;
use skep_proto::skep::{NetworkUsage, NetworkUsageRequest, SubnetUsage};
use skep_store::Tables;

use super::usage::usage;

/// Advice for a task on these networks: one sentence for each overlay network, full networks first.
pub fn advice(tables: &Tables, network_ids: &[String]) -> Vec<String> {
    if network_ids.is_empty() {
        return Vec::new();
    }
    let request = NetworkUsageRequest { network_ids: network_ids.to_vec(), assignees: false };
    let mut networks = usage(tables, &request).networks;
    networks.retain(|network| !network.node_local);
    networks.sort_by_key(|network| full(network).is_empty());
    let ingress = skep_objects::network::ingress(tables).map(|network| network.id.as_str());
    networks.iter().map(|network| sentence(network, ingress)).collect()
}

fn sentence(network: &NetworkUsage, ingress: Option<&str>) -> String {
    let name = &network.name;
    if !network.waits.is_empty() {
        return format!("network {name} has no addresses: {}", network.waits);
    }
    let full = full(network);
    if !full.is_empty() && ingress == Some(&network.network_id) {
        return format!("all addresses of {} are in use: {REPLACE_INGRESS}", full.join(" and "));
    }
    if !full.is_empty() {
        return format!(
            "all addresses of {} are in use: stop something on network {name}, or move the service to a larger network \
             (`skep service update --network-rm {name} --network-add OTHER`); \
             `skep network inspect --pretty --verbose {name}` shows who uses them",
            full.join(" and ")
        );
    }
    let free = network.subnets.iter().fold(0u64, |sum, subnet| sum.saturating_add(subnet.free));
    format!("network {name} has {free} free addresses (`skep network inspect --pretty {name}`)")
}

/// Returns the subnets of each address family that has no free address left. A task needs an
/// address of each family.
fn full(network: &NetworkUsage) -> Vec<&str> {
    let is_v6 = |subnet: &&SubnetUsage| subnet.subnet.contains(':');
    let mut full = Vec::new();
    for family in [false, true] {
        let of_family = network.subnets.iter().filter(|subnet| is_v6(subnet) == family);
        if of_family.clone().all(|subnet| subnet.free == 0) {
            full.extend(of_family.map(|subnet| subnet.subnet.as_str()));
        }
    }
    full
}
