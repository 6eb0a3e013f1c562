//! A node of a cluster. It always runs an agent, and a manager while its certificate has the
//! manager role.
//!
//! When a renewal changes the role, the manager is started or stopped. When the raft group removes
//! this member, its log is archived. When the cluster no longer knows the node, the node ends.

mod address;
mod agent;
mod archive;
mod cluster_options;
mod error;
mod files;
mod identity;
mod join_error;
mod join_group;
mod join_plan;
mod leader_control;
mod leave;
mod living_managers;
mod lock;
pub mod machine;
mod manager;
mod port;
mod raft_admin;
mod raft_compatibility;
mod raft_group_handle;
mod raft_thread;
mod remote;
mod removal;
mod restore;
mod run;
mod services;
mod start;
mod status;
mod stock_payloads;
mod supervise;
mod temporary_certificate;
mod timing;
mod watchdog;

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use skep_agent::Remotes;
use skep_ca::{
    Credentials, Identity, KeyFile, PeerName, SecurityConfig, UnlockKey,
    connect::{ConnectError, Dial},
};
use skep_proto::{pairing, skep::ManagerPeer, swarmkit};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

pub use address::is_specific;
pub use cluster_options::NewClusterOptions;
pub use error::{NodeError, chain};
pub use files::{FolderLock, NodeFiles};
pub use join_plan::JoinPlan;
pub use manager::Manager;
pub use port::FALLBACK_PORT;
pub use raft_admin::RaftAdminService;
pub use restore::{RestorePlan, rehearse};
pub use start::NodeTask;
pub use temporary_certificate::NotReplaced;

/// Delay between two checks of whether a worker reaches a manager.
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// How a node starts.
pub enum StartMode {
    /// Creates a cluster.
    NewCluster(NewClusterOptions),
    /// Joins an existing cluster.
    Join(JoinPlan),
    /// Restores a cluster from a backup.
    Restore(Box<RestorePlan>),
    /// Continues with the existing state folder.
    Resume {
        /// Decrypts the node's key, if the cluster is locked.
        unlock_key: Option<UnlockKey>,
        /// Whether to remove all other members from the raft group.
        force_new_cluster: bool,
    },
}

/// Why a node ended.
#[derive(Clone, Debug)]
pub enum NodeExit {
    /// The node was asked to stop.
    Stopped,
    /// The cluster has removed the node.
    Removed {
        /// The message for the operator.
        reason: String,
    },
    /// The node must restart, because it has become a clone, or is no longer one.
    Restart,
    /// The node has failed.
    Failed {
        /// The error, and what to do.
        error: String,
    },
}

/// A node of a cluster.
pub struct Node {
    /// Cancelled when the node begins to leave the swarm.
    leaving: CancellationToken,
    security: SecurityConfig,
    key_file: KeyFile,
    remotes: Arc<Remotes>,
    manager: watch::Receiver<Option<Arc<Manager>>>,
    agent: watch::Receiver<skep_agent::AgentState>,
    /// Why the manager of this node does not run.
    manager_error: watch::Receiver<Option<String>>,
    advertise: String,
    original: Option<String>,
}

impl Node {
    /// Returns the address of the machine that has this node's identity, if this one is a clone.
    pub fn original(&self) -> Option<&str> {
        self.original.as_deref()
    }

    /// Whether the node has a session now. A clone never has one.
    pub fn has_session(&self) -> bool {
        self.agent.borrow().session_id.is_some()
    }

    /// Returns the swarm's UDP port for overlay traffic, or `None` before the first session.
    pub fn data_path_port(&self) -> Option<u32> {
        let port = self.agent.borrow().node.as_ref()?.vxlanudp_port;
        Some(if port == 0 { skep_objects::cluster::DEFAULT_DATA_PATH_PORT } else { port })
    }

    /// Returns the node ID, the role and the cluster ID from the node's certificate.
    pub fn identity(&self) -> Identity {
        self.security.identity()
    }

    /// Waits for the node's first session. Returns whether it has one in time.
    pub async fn wait_for_session(&self, limit: Duration) -> bool {
        let mut agent = self.agent.clone();
        let registered = agent.wait_for(|state| state.session_id.is_some());
        let registered = tokio::time::timeout(limit, registered).await.is_ok_and(|r| r.is_ok());
        if !registered {
            tracing::warn!("no session with a manager yet; continuing in the background");
        }
        registered
    }

    /// Returns the node's certificate, its key, and the trusted root certificates.
    pub fn security(&self) -> &SecurityConfig {
        &self.security
    }

    /// Returns the unlock key that encrypts the node's key on disk, if the cluster is locked.
    pub fn unlock_key(&self) -> Option<UnlockKey> {
        self.key_file.kek().key
    }

    /// Returns the files with the node's certificate and key.
    pub fn key_file(&self) -> &KeyFile {
        &self.key_file
    }

    /// Returns the other managers that the node's agent knows.
    pub fn known_managers(&self) -> Vec<ManagerPeer> {
        let peer = |remote: &skep_agent::Remote| ManagerPeer {
            node_id: remote.node_id.clone(),
            addr: remote.addr.clone(),
        };
        self.remotes.watch().borrow().iter().map(peer).collect()
    }

    /// Follows the list of all managers that the node's agent knows.
    pub fn watch_known_managers(&self) -> watch::Receiver<Vec<skep_agent::Remote>> {
        self.remotes.watch()
    }

    /// Connects to one of the known managers.
    pub async fn connect_to_manager(&self) -> Result<Channel, ConnectError> {
        let addr = self.remotes.choose().map(|remote| remote.addr).unwrap_or_default();
        Dial::new(self.security.client_config(), PeerName::Manager).connect(&addr).await
    }

    /// Returns the node ID of the paired engine, as far as this node's own manager knows it.
    pub fn paired_engine(&self) -> Option<String> {
        let view = self.manager()?.view();
        let own = view.get::<swarmkit::Node>(&self.identity().node_id)?;
        pairing::label(own, pairing::ENGINE_LABEL).map(str::to_owned)
    }

    /// Returns when the certificate expires, in seconds since 1970.
    pub fn certificate_not_after(&self) -> u64 {
        let (_, not_after) = self.security.credentials().validity();
        not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
    }

    /// Returns the running manager, or `None` on a worker or after the manager has failed.
    pub fn manager(&self) -> Option<Arc<Manager>> {
        self.manager.borrow().clone()
    }

    /// Follows [`manager`](Self::manager).
    pub fn watch_manager(&self) -> watch::Receiver<Option<Arc<Manager>>> {
        self.manager.clone()
    }

    /// Returns the `host:port` at which other nodes reach this one.
    pub fn advertised_addr(&self) -> String {
        let known = self.manager().and_then(|manager| manager.advertised_addr());
        known.unwrap_or_else(|| self.advertise.clone())
    }

    /// Like [`advertised_addr`](Self::advertised_addr), but a new address counts before the raft
    /// group has stored it.
    pub fn intended_addr(&self) -> String {
        if !self.advertise.is_empty() && is_specific(&self.advertise) {
            self.advertise.clone()
        } else {
            self.advertised_addr()
        }
    }

    /// Waits until the raft group has the address of this manager, or this worker reaches a
    /// manager. Returns whether that happened in time.
    pub async fn wait_until_connected(&self, limit: Duration) -> bool {
        let Some(manager) = self.manager() else {
            return tokio::time::timeout(limit, self.reach_listed_manager()).await.is_ok();
        };
        let mut statuses = manager.raft().watch_status();
        let stored = statuses.wait_for(|status| {
            let own = status.members.get(status.own);
            let is_wanted = |addr: &str| addr == self.advertise || !is_specific(&self.advertise);
            status.leader.is_some() && own.is_some_and(|member| is_wanted(&member.addr))
        });
        tokio::time::timeout(limit, stored).await.is_ok_and(|stored| stored.is_ok())
    }

    /// Resolves when a session has listed the managers, and one of them answers at the address that
    /// it advertises. The engine gets only those addresses.
    async fn reach_listed_manager(&self) {
        loop {
            let is_listed = self.known_managers().iter().all(|manager| !manager.node_id.is_empty());
            if self.has_session() && is_listed && self.connect_to_manager().await.is_ok() {
                return;
            }
            tokio::time::sleep(CONNECT_RETRY_DELAY).await;
        }
    }

    /// Issues a temporary certificate for the paired engine, whose own is not valid now.
    pub fn temporary_engine_certificate(
        &self,
        old: &Credentials,
    ) -> Result<Credentials, NotReplaced> {
        // Without a leader, the store may lack the removal of the engine's node.
        let manager = self.manager().filter(|manager| manager.has_leader());
        let view = manager.ok_or(NotReplaced::NoLeader)?.view();
        temporary_certificate::for_engine(&view, self.identity(), old, self.security.clock().now())
    }
}
