//! Lets a starting engine join the gossip while no manager's engine runs.
//!
//! An engine dials the gossip ports of the managers in its first session message, and tries again
//! only after a minute. Until then its tasks find no others on an overlay network. A stock manager
//! is an engine, but a paired daemon can run while its engine is down, as after a power cut. So the
//! first message also lists some running engines, and the next one takes them back.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use skep_objects::node::{GOSSIP_PORT, has_no_engine};
use skep_proto::{
    ids::NodeId,
    pairing::{ENGINE_LABEL, label},
    swarmkit::{Node, Peer, WeightedPeer},
};
use skep_store::Tables;
use tokio::time::{sleep, timeout};

use super::{
    engine_probe::{Answer, probe_port},
    leadership::Leadership,
    timing::MANAGER_WEIGHT,
};

/// The maximum number of gossip contacts. An engine dials them one after the other before it starts
/// tasks.
const CONTACTS_MAX: usize = 4;
/// The timeout for a probe of the gossip port. A firewall that drops the probe must not delay the
/// session for long.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// How long to wait for an engine to open its gossip port, which it does right after reading the
/// list.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The engines that one starting engine is to dial.
pub struct Contacts {
    /// Their weight is negative, so that the engine does not choose them for a call.
    pub peers: Vec<WeightedPeer>,
    newcomer: IpAddr,
}

impl Contacts {
    /// Returns the gossip contacts for a node, or `None` if it needs none or there are none.
    pub async fn for_node(leadership: &Leadership, id: NodeId) -> Option<Contacts> {
        let newcomer = engine_ip(leadership.store.view().get::<Node>(&id)?)?;
        if has_manager_to_dial(leadership, &leadership.store.view(), id)
            || timeout(PROBE_TIMEOUT, probe_port(newcomer)).await != Ok(Answer::Refused)
        {
            return None;
        }
        let view = leadership.store.view();
        let running = view.all::<Node>().filter_map(|node| {
            leadership.sessions.of(&node.id.parse().ok()?)?;
            let ip = engine_ip(node).filter(|ip| *ip != newcomer && !ip.is_loopback())?;
            let addr = SocketAddr::new(ip, GOSSIP_PORT).to_string();
            let peer = Some(Peer { node_id: node.id.clone(), addr });
            Some(WeightedPeer { peer, weight: -MANAGER_WEIGHT })
        });
        let peers: Vec<WeightedPeer> = running.take(CONTACTS_MAX).collect();
        (!peers.is_empty()).then_some(Contacts { peers, newcomer })
    }

    /// Resolves when the engine no longer needs them.
    pub async fn used(self) {
        let opened = async {
            while probe_port(self.newcomer).await != Answer::Open {
                sleep(OPEN_CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(OPEN_TIMEOUT, opened).await;
    }
}

/// Returns whether the new node can join the gossip through a manager. A manager without a paired
/// engine answers at the gossip port itself.
fn has_manager_to_dial(leadership: &Leadership, tables: &Tables, newcomer: NodeId) -> bool {
    let info = leadership.cluster_info.borrow().clone();
    info.managers.is_empty()
        || info.managers.iter().flat_map(|manager| &manager.peer).any(|manager| {
            let node = tables.get_text::<Node>(&manager.node_id);
            let engine = node.and_then(|node| label(node, ENGINE_LABEL)?.parse::<NodeId>().ok());
            engine.is_none_or(|id| id != newcomer && leadership.sessions.of(&id).is_some())
        })
}

fn engine_ip(node: &Node) -> Option<IpAddr> {
    node.status.as_ref().filter(|_| !has_no_engine(node.description.as_ref()))?.addr.parse().ok()
}
