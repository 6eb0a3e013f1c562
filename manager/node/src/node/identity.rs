//! Identity, blacklist and leader for the gateway and the connection pool.

use std::{sync::Arc, time::Instant};

use arc_swap::ArcSwap;
use futures::{FutureExt as _, future::BoxFuture};
use skep_api::{Blacklist, IdentitySource, Leader, LeaderRoute, OwnIdentity};
use skep_ca::SecurityConfig;
use skep_objects::cluster;
use skep_proto::swarmkit::{Node, NodeRole};
use skep_raft::{NodeHandle, RaftId};
use skep_store::Store;

/// The node's identity for the gateway.
pub struct NodeIdentity {
    security: SecurityConfig,
    addr: ArcSwap<String>,
    current: ArcSwap<OwnIdentity>,
    generation: parking_lot::Mutex<tokio::sync::watch::Receiver<u64>>,
}

impl NodeIdentity {
    /// Creates the identity of a node with this certificate and advertised address.
    pub fn new(security: SecurityConfig, addr: String) -> NodeIdentity {
        let generation = parking_lot::Mutex::new(security.watch());
        let current = ArcSwap::from_pointee(own(&security, &addr));
        NodeIdentity { security, addr: ArcSwap::from_pointee(addr), current, generation }
    }

    /// Changes the advertised address.
    pub fn set_addr(&self, addr: String) {
        self.current.store(Arc::new(own(&self.security, &addr)));
        self.addr.store(Arc::new(addr));
    }
}

fn own(security: &SecurityConfig, addr: &str) -> OwnIdentity {
    let identity = security.identity();
    OwnIdentity {
        node_id: identity.node_id.as_str().into(),
        cluster_id: identity.cluster_id.as_str().into(),
        units: Arc::new([identity.role.organizational_unit().to_owned()]),
        addr: addr.into(),
    }
}

impl IdentitySource for NodeIdentity {
    fn identity(&self) -> Option<Arc<OwnIdentity>> {
        let mut generation = self.generation.lock();
        if generation.has_changed().unwrap_or(false) {
            generation.mark_unchanged();
            self.current.store(Arc::new(own(&self.security, &self.addr.load())));
        }
        Some(self.current.load_full())
    }
}

/// The cluster object's list of removed nodes, and the roles of the others.
pub struct StoreBlacklist {
    store: Store,
}

impl StoreBlacklist {
    /// Creates a blacklist that reads from this store.
    pub fn new(store: Store) -> StoreBlacklist {
        StoreBlacklist { store }
    }
}

impl Blacklist for StoreBlacklist {
    fn is_removed(&self, node_id: &str) -> bool {
        cluster::get(&self.store.view())
            .is_some_and(|cluster| cluster.blacklisted_certificates.contains_key(node_id))
    }

    /// Returns whether both the current and the desired role of the node are worker. During a
    /// promotion or demotion the node counts as a manager, because the first manager's role is set
    /// shortly after it leads.
    fn is_demoted(&self, node_id: &str) -> bool {
        self.store.view().get_text::<Node>(node_id).is_some_and(|node| {
            node.role() == NodeRole::Worker
                && node.spec.as_ref().is_some_and(|spec| spec.desired_role() == NodeRole::Worker)
        })
    }
}

/// The current leader, from the raft node's status.
pub struct RaftLeader {
    raft: NodeHandle,
    /// Since when there is no known leader.
    leaderless: parking_lot::Mutex<Option<Instant>>,
}

impl RaftLeader {
    /// Creates a leader source that reads this raft node's status.
    pub fn new(raft: NodeHandle) -> RaftLeader {
        RaftLeader { raft, leaderless: parking_lot::Mutex::new(None) }
    }
}

impl LeaderRoute for RaftLeader {
    fn leader(&self) -> Leader {
        let status = self.raft.status();
        let known = if status.leads() {
            Some(Leader::Local)
        } else {
            let other =
                status.leader.filter(|leader| *leader != status.own && *leader != RaftId(0));
            other.and_then(|leader| status.members.get(leader)).map(|member| Leader::Remote {
                addr: member.addr.clone(),
                node_id: member.node_id.clone(),
            })
        };
        let mut leaderless = self.leaderless.lock();
        match known {
            Some(leader) => {
                *leaderless = None;
                leader
            }
            None => {
                let since = leaderless.get_or_insert_with(Instant::now);
                let for_ticks = u32::try_from(since.elapsed().as_secs()).unwrap_or(u32::MAX);
                Leader::Unknown { for_ticks }
            }
        }
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut status = self.raft.watch_status();
        status.mark_unchanged();
        let seen = |status: &skep_raft::Status| (status.leader, status.epoch);
        let before = seen(&status.borrow());
        async move {
            let changed = status.wait_for(|status| seen(status) != before).await.is_ok();
            if !changed {
                // The raft node has ended, and the listeners are about to stop.
                std::future::pending::<()>().await;
            }
        }
        .boxed()
    }
}
