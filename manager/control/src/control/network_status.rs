//! How full the subnets of networks are, for who asks for it in the words of a Docker Engine.

use skep_allocator::{AllocationView, ipam, is_node_local};
use skep_proto::{
    network_status::{self, SubnetStatus},
    prost_types::Any,
    swarmkit::Network,
};
use skep_store::Tables;

use super::errors::ControlError;

/// Returns whether the `appdata` of a request asks for the status of the networks.
pub(super) fn is_asked(appdata: Option<&Any>) -> Result<bool, ControlError> {
    let asked = network_status::is_asked(appdata);
    asked.map_err(|error| ControlError::argument(format!("appdata cannot be read: {error}")))
}

/// Adds the usage of its addresses to each network that has its subnets, or needs none. This is
/// slow, because it reads every service, task and node.
pub(super) fn add(tables: &Tables, networks: &mut [Network]) {
    let mut survey = AllocationView::of(tables);
    for network in networks {
        let subnets = survey.network(network).unwrap_or_default();
        if !subnets.is_empty() || is_node_local(network) {
            network.extra = Some(network_status::answer(subnets.iter().map(status)));
        }
    }
}

fn status(usage: &ipam::SubnetUsage) -> SubnetStatus {
    let at_most = |count: u128| u64::try_from(count).unwrap_or(u64::MAX);
    let net = usage.subnet.net;
    SubnetStatus {
        subnet: (net.network(), net.prefix_len()),
        in_use: at_most(usage.taken),
        available: at_most(usage.free),
    }
}
