//! Gives engines time to find the only manager that is left after a restore or a recovery.
//!
//! An engine tries the managers that it knows in random order, with pauses of up to 8 s. If most of
//! them are gone, that can take longer than the grace period, and its tasks would be replaced.

use std::{collections::HashSet, net::IpAddr, time::Duration};

use futures::{StreamExt as _, stream};
use skep_objects::node::has_no_engine;
use skep_proto::{ids::NodeId, swarmkit::Node};
use tokio::time::sleep;

use super::{
    engine_probe::{Answer, PROBES_MAX, probe_port},
    leadership::Leadership,
    timing::{RECONNECT_TIMEOUT, UNKNOWN_GRACE_PERIODS},
};

/// How long engines get to search for a manager. This is enough for 20 attempts, even if each one
/// times out.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(180);
/// The interval between probes. Several fit into each extension of the deadlines.
const INTERVAL: Duration = Duration::from_secs(5);

/// Extends the deadlines of the engines that have not registered, while their gossip ports answer.
pub(super) async fn run(leadership: &Leadership) {
    if leadership.group.members().len() > 1 {
        return;
    }
    let grace = leadership.first_period * UNKNOWN_GRACE_PERIODS;
    sleep(grace / 2).await;
    while leadership.listened() < SEARCH_TIMEOUT {
        let engines = missing_engines(leadership);
        if engines.is_empty() {
            return;
        }
        let extend = |(node, addr)| extend_if_alive(leadership, node, addr, grace);
        stream::iter(engines).for_each_concurrent(PROBES_MAX, extend).await;
        sleep(INTERVAL).await;
    }
}

async fn extend_if_alive(leadership: &Leadership, node: NodeId, addr: IpAddr, grace: Duration) {
    if probe_port(addr).await == Answer::Open {
        let mut liveness = leadership.liveness.lock();
        if liveness.is_unknown(&node) {
            liveness.unknown(node, grace.max(leadership.listened() + RECONNECT_TIMEOUT));
        }
    }
}

/// Returns the engines that have not registered. An engine is left out if another one has
/// registered from its address: the machine has then rejoined as a new node, which owns the port.
fn missing_engines(leadership: &Leadership) -> Vec<(NodeId, IpAddr)> {
    let (view, unknown) = (leadership.store.view(), leadership.liveness.lock().still_unknown());
    let engines = view.all::<Node>().filter(|node| !has_no_engine(node.description.as_ref()));
    let (mut missing, mut taken) = (Vec::new(), HashSet::new());
    for (node, addr) in engines.filter_map(|node| id_and_addr(node)) {
        if unknown.binary_search(&node).is_ok() {
            missing.push((node, addr));
        } else if leadership.sessions.of(&node).is_some() {
            taken.insert(addr);
        }
    }
    missing.retain(|(_, addr)| !taken.contains(addr));
    missing
}

fn id_and_addr(node: &Node) -> Option<(NodeId, IpAddr)> {
    Some((node.id.parse().ok()?, node.status.as_ref()?.addr.parse().ok()?))
}
