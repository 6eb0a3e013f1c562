//! Gives engines time to find the only manager that is left after a restore or a recovery.
//!
//! An engine tries the managers that it knows in random order, with pauses of up to 8 s. If most of
//! them are gone, that can take longer than the grace period, and its tasks would be replaced.

use std::{net::IpAddr, time::Duration};

use futures::{StreamExt as _, stream};
use skep_objects::node::is_ours;
use skep_proto::{ids::NodeId, swarmkit::Node};
use tokio::time::sleep;

use super::{
    engine_probe::{Answer, PROBES_MAX, probe_port},
    leadership::Leadership,
    timing::{RECONNECT_TIMEOUT, UNKNOWN_GRACE_PERIODS},
};

/// Enough for 20 attempts of an engine, even if each one times out.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(180);
/// Several probes fit into each extension.
const INTERVAL: Duration = Duration::from_secs(5);

/// Extends the deadlines of the engines that have not registered, while their gossip ports answer.
pub(super) async fn run(leadership: &Leadership) {
    if leadership.group.members().len() > 1 {
        return;
    }
    let grace = leadership.first_period * UNKNOWN_GRACE_PERIODS;
    sleep(grace / 2).await;
    while leadership.listened() < SEARCH_TIMEOUT {
        let nodes = leadership.liveness.lock().still_unknown();
        if nodes.is_empty() {
            return;
        }
        let extend = |node| extend_if_alive(leadership, node, grace);
        stream::iter(nodes).for_each_concurrent(PROBES_MAX, extend).await;
        sleep(INTERVAL).await;
    }
}

async fn extend_if_alive(leadership: &Leadership, node: NodeId, grace: Duration) {
    let Some(addr) = engine_addr(leadership, node) else { return };
    if probe_port(addr).await == Answer::Open {
        let mut liveness = leadership.liveness.lock();
        if liveness.is_unknown(&node) {
            liveness.unknown(node, grace.max(leadership.listened() + RECONNECT_TIMEOUT));
        }
    }
}

fn engine_addr(leadership: &Leadership, node: NodeId) -> Option<IpAddr> {
    let view = leadership.store.view();
    let engine = view.get::<Node>(&node).filter(|node| !is_ours(node.description.as_ref()))?;
    engine.status.as_ref()?.addr.parse().ok()
}
