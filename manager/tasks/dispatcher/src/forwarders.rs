//! More time for nodes whose sessions pass through a manager that the leader cannot reach reliably.
//!
//! Their heartbeats are lost on that link, and they need several attempts to find another manager.
//! A dead engine is still noticed early, on its gossip port.

use std::{collections::HashMap, time::Duration};

use skep_proto::{
    pairing::{DAEMON_LABEL, label},
    swarmkit::Node,
};
use tokio::time::sleep;

use super::{
    leadership::Leadership,
    timing::{RECONNECT_TIMEOUT, SWEEP_INTERVAL},
};

/// The grace of such nodes, in heartbeat periods after a heartbeat is missing.
const GRACE_PERIODS: u32 = 9;

/// Tracks which of the managers that forward sessions are unreachable. Never returns.
pub(super) async fn run(leadership: &Leadership) {
    // Until when each manager counts as unreliable.
    let mut unreliable: HashMap<String, Duration> = HashMap::new();
    loop {
        if unreliable.is_empty() {
            leadership.group.until_one_is_unreachable().await;
        }
        sleep(SWEEP_INTERVAL).await;
        let now = leadership.listened();
        let unreachable = leadership.group.members().into_iter().filter(|member| !member.reachable);
        unreliable.extend(unreachable.map(|member| (member.node_id, now + RECONNECT_TIMEOUT)));
        unreliable.retain(|_, until| *until > now);
        if unreliable.is_empty() {
            continue;
        }
        let (view, grace) = (leadership.store.view(), GRACE_PERIODS * leadership.period());
        leadership.sessions.for_each(|session| {
            let Some(manager) =
                session.forwarder.get().filter(|id| unreliable.contains_key(&***id))
            else {
                return;
            };
            // The manager's own machine has no other route.
            let daemon = view.get::<Node>(&session.node).and_then(|node| label(node, DAEMON_LABEL));
            if daemon.unwrap_or(session.node.as_str()) != &**manager {
                session.heartbeat.prolong(grace);
            }
        });
    }
}
