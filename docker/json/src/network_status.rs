//! The `Status` of a network: how many of its addresses are in use. Since 1.52.

use serde_json::{Map, Value, json};
use skep_proto::{
    network_status::{self, SubnetStatus},
    swarmkit::Network,
};

/// Returns the status of a network that was read with [`network_status::question`], or `None` if
/// the manager did not report it.
pub fn network_status_of(network: &Network) -> Option<Value> {
    let subnets = network_status::read_answer(network.extra.as_ref()).ok()??;
    let subnet = |status: SubnetStatus| {
        let (address, prefix) = status.subnet;
        let counts = json!({ "IPsInUse": status.in_use, "DynamicIPsAvailable": status.available });
        (format!("{address}/{prefix}"), counts)
    };
    let subnets: Map<String, Value> = subnets.into_iter().map(subnet).collect();
    let ipam = if subnets.is_empty() { json!({}) } else { json!({ "Subnets": subnets }) };
    Some(json!({ "IPAM": ipam }))
}
