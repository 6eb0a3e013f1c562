//! A node of a cluster. It always runs an agent, and a manager while its certificate has the
//! manager role.
//!
//! When a renewal changes the role, the manager is started or stopped. When the raft group removes
//! this member, its log is archived. When the cluster no longer knows the node, the node ends.

mod address;
mod admission;
mod agent;
mod archive;
mod error;
mod files;
mod identity;
mod join_error;
mod join_group;
mod leader_control;
mod living_managers;
mod lock;
pub mod machine;
mod manager;
mod port;
mod raft_admin;
mod raft_group_handle;
mod raft_thread;
mod remote;
mod removal;
mod restore;
mod run;
mod services;
mod start;
mod stock_payloads;
mod supervise;
mod temporary_certificate;
mod timing;
mod watchdog;

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_agent::Remotes;
use skep_allocator::ipam::DefaultPools;
use skep_ca::{
    Credentials, Identity, JoinToken, KeyFile, PeerName, Role, SecurityConfig, UnlockKey,
    connect::{ConnectError, Dial},
};
use skep_input::InvalidValue;
use skep_proto::{
    pairing,
    skep::{GetKeysResponse, GetStatusResponse, ManagerPeer},
    swarmkit,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

pub use address::is_specific;
pub use error::{NodeError, chain};
pub use files::{FolderLock, NodeFiles};
pub use manager::Manager;
pub use port::FALLBACK_PORT;
pub use raft_admin::RaftAdminService;
pub use restore::{RestorePlan, rehearse};
pub use start::NodeTask;
pub use temporary_certificate::NotReplaced;

use crate::leader::defaults;

/// Managers that a join remembers at most.
const REMOTES_MAX: usize = 64;
/// Delay between two checks of whether a worker reaches a manager.
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Settings of a new cluster.
#[derive(Clone, Debug)]
pub struct NewClusterOptions {
    /// Seal every manager's key with an unlock key.
    pub autolock: bool,
    /// Pools that networks without a subnet are cut from.
    pub default_address_pool: Vec<String>,
    /// Prefix length of a network cut from the pools.
    pub subnet_size: u32,
    /// UDP port of the traffic between nodes in networks that span them; 0: Docker's default.
    pub data_path_port: u32,
    /// The address for that traffic, if it is not the advertised one.
    pub data_path_ip: Option<std::net::IpAddr>,
    /// The lifetime of node certificates.
    pub node_cert_expiry: Duration,
    /// The interval between a worker's heartbeats.
    pub heartbeat_period: Duration,
    /// Use SwarmKit's raft timing, so that stock managers can be members.
    pub swarmkit_compatible: bool,
    /// Log entries between two snapshots.
    pub snapshot_interval: u64,
}

impl Default for NewClusterOptions {
    fn default() -> NewClusterOptions {
        NewClusterOptions {
            autolock: false,
            data_path_ip: None,
            default_address_pool: Vec::new(),
            subnet_size: 0,
            data_path_port: 0,
            node_cert_expiry: defaults::NODE_CERT_EXPIRY,
            heartbeat_period: skep_objects::cluster::DEFAULT_HEARTBEAT_PERIOD,
            swarmkit_compatible: false,
            snapshot_interval: defaults::SNAPSHOT_INTERVAL,
        }
    }
}

/// What those have to know who risk the quorum.
const LOST_CONSENSUS: &str = "The only way to restore a swarm that has lost consensus is to reinitialize it with \
    `--force-new-cluster`. Use `--force` to suppress this message.";
/// The shortest life of a node certificate (SwarmKit's).
const NODE_CERT_EXPIRY_MIN: Duration = Duration::from_secs(3600);
/// Ports that engines take for the traffic between nodes.
const DATA_PATH_PORTS: std::ops::RangeInclusive<u32> = 1024..=49151;
/// Address pools that a founder may name at most.
const ADDRESS_POOLS_MAX: usize = 64;

impl NewClusterOptions {
    /// The address pools as they are stored: without host bits.
    pub fn address_pools(&self) -> Vec<String> {
        let stored = |text: &String| match text.parse::<ipnet::IpNet>() {
            Ok(pool) => pool.trunc().to_string(),
            Err(_) => text.clone(),
        };
        self.default_address_pool.iter().map(stored).collect()
    }

    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidValue> {
        if self.node_cert_expiry < NODE_CERT_EXPIRY_MIN {
            return Err(InvalidValue::new("the certificate expiry must be one hour at least"));
        }
        if self.default_address_pool.len() > ADDRESS_POOLS_MAX {
            return Err(InvalidValue::new(format!(
                "at most {ADDRESS_POOLS_MAX} default address pools can be given"
            )));
        }
        let mut pools: Vec<ipnet::IpNet> = Vec::new();
        for text in &self.default_address_pool {
            let pool: ipnet::IpNet = text.parse().map_err(|_| {
                InvalidValue::new(format!(
                    "default address pool {text:?} is not a subnet such as 10.20.0.0/16"
                ))
            })?;
            if let Some(other) = pools.iter().find(|p| p.contains(&pool) || pool.contains(*p)) {
                return Err(InvalidValue::new(format!(
                    "default address pools {other} and {pool} overlap"
                )));
            }
            if self.subnet_size != 0 && self.subnet_size < u32::from(pool.prefix_len()) {
                return Err(InvalidValue::new(format!(
                    "a subnet size of {} does not fit into the default address pool {pool}",
                    self.subnet_size
                )));
            }
            pools.push(pool);
        }
        if self.subnet_size != 0 && !(1..=30).contains(&self.subnet_size) {
            return Err(InvalidValue::new(
                "the subnet size must be a prefix length between 1 and 30",
            ));
        }
        let pools = DefaultPools::parse(&self.default_address_pool, self.subnet_size)
            .map_err(|error| InvalidValue::new(error.to_string()))?;
        let is_one_subnet = pools.pools().iter().all(|p| p.prefix_len() == pools.subnet_prefix());
        // Whoever names such a pool means it.
        if self.default_address_pool.is_empty() && is_one_subnet {
            return Err(InvalidValue::new(format!(
                "a subnet size of {} leaves no addresses for a second network; choose a larger number",
                self.subnet_size
            )));
        }
        if self.data_path_port != 0 && !DATA_PATH_PORTS.contains(&self.data_path_port) {
            return Err(InvalidValue::new(format!(
                "Datapath port number is not in valid range ({}-{}) : {}",
                DATA_PATH_PORTS.start(),
                DATA_PATH_PORTS.end(),
                self.data_path_port
            )));
        }
        Ok(())
    }
}

/// Where to join, with a token that has been read.
#[derive(Clone, Debug)]
pub struct JoinPlan {
    /// `host:port` of managers, tried in order.
    pub remotes: Vec<String>,
    /// The join token.
    pub token: JoinToken,
}

impl JoinPlan {
    /// Parses the token.
    pub fn new(remotes: Vec<String>, token: &str) -> Result<JoinPlan, InvalidValue> {
        if remotes.is_empty() || remotes.len() > REMOTES_MAX {
            return Err(InvalidValue::new(format!(
                "a join needs the addresses of 1 to {REMOTES_MAX} managers"
            )));
        }
        let token = token
            .trim()
            .parse::<JoinToken>()
            .map_err(|error| InvalidValue::new(error.to_string()))?;
        if token.requires_fips() {
            return Err(InvalidValue::new(
                "this is the token of a FIPS swarm, which skepd cannot join",
            ));
        }
        Ok(JoinPlan { remotes, token })
    }
}

/// How a node starts.
pub enum StartMode {
    /// Creates a cluster.
    NewCluster(NewClusterOptions),
    /// Joins one.
    Join(JoinPlan),
    /// Restores one from a backup.
    Restore(Box<RestorePlan>),
    /// Continue with the state folder.
    Resume {
        /// Opens a sealed key.
        unlock_key: Option<UnlockKey>,
        /// Drop all other members of the raft group.
        force_new_cluster: bool,
    },
}

/// Why a node ended.
#[derive(Clone, Debug)]
pub enum NodeExit {
    /// It was asked to stop.
    Stopped,
    /// The cluster removed it.
    Removed {
        /// In the cluster's words.
        reason: String,
    },
    /// It must start again, because it has become a clone, or is none any more.
    Restart,
    /// It failed.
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

    /// The node's identity.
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

    /// The certificate, key and roots.
    pub fn security(&self) -> &SecurityConfig {
        &self.security
    }

    /// The unlock key that encrypts the node's key on disk, if the cluster is locked.
    pub fn unlock_key(&self) -> Option<UnlockKey> {
        self.key_file.kek().key
    }

    /// Certificate and key on disk.
    pub fn key_file(&self) -> &KeyFile {
        &self.key_file
    }

    /// The other managers that the node's agent knows.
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

    /// The node ID of the paired engine, as far as this node's own manager knows it.
    pub fn paired_engine(&self) -> Option<String> {
        let view = self.manager()?.view();
        let own = view.get::<swarmkit::Node>(&self.identity().node_id)?;
        pairing::label(own, pairing::ENGINE_LABEL).map(str::to_owned)
    }

    /// When the certificate expires, in seconds since 1970.
    pub fn certificate_not_after(&self) -> u64 {
        let (_, not_after) = self.security.credentials().validity();
        not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
    }

    /// The manager, while the node is one and it runs.
    pub fn manager(&self) -> Option<Arc<Manager>> {
        self.manager.borrow().clone()
    }

    /// Follows [`manager`](Self::manager).
    pub fn watch_manager(&self) -> watch::Receiver<Option<Arc<Manager>>> {
        self.manager.clone()
    }

    /// `host:port` that others reach this node by.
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

    /// A temporary certificate for the paired engine, whose own is not valid at this date.
    pub fn temporary_engine_certificate(
        &self,
        old: &Credentials,
    ) -> Result<Credentials, NotReplaced> {
        // Without a leader, the store may lack the removal of the engine's node.
        let manager = self.manager().filter(|manager| manager.has_leader());
        let view = manager.ok_or(NotReplaced::NoLeader)?.view();
        temporary_certificate::for_engine(&view, self.identity(), old, self.security.clock().now())
    }

    /// Adds the node's part of the daemon's status.
    pub fn describe(&self, status: &mut GetStatusResponse) {
        let identity = self.identity();
        status.node_id = identity.node_id.to_string();
        status.engine_node_id = self.paired_engine().unwrap_or_default();
        status.cluster_id = identity.cluster_id.to_string();
        status.role = identity.role.organizational_unit().to_owned();
        status.certificate_not_after =
            i64::try_from(self.certificate_not_after()).unwrap_or(i64::MAX);
        if let Some(error) = self.invalid_certificate() {
            status.error = error;
        }
        match self.manager() {
            Some(manager) => {
                status.is_leader = manager.leads();
                status.listen_addr = manager.listen_addr().to_string();
                status.advertise_addr = self.advertised_addr();
                let members = manager.raft().status().members.clone();
                let peer = |member: &skep_raft::Member| ManagerPeer {
                    node_id: member.node_id.clone(),
                    addr: member.addr.clone(),
                };
                status.managers = members.members().map(peer).collect();
                let gossip = manager.gossip_port();
                status.set_gossip_port(gossip.port);
                status.gossip_port_node_id = gossip.engine;
                if status.error.is_empty() {
                    status.error = manager.refusal().unwrap_or_default();
                }
            }
            None => {
                status.managers = self.known_managers();
                let manager_error = self.manager_error.borrow().clone();
                let error = manager_error.or_else(|| self.agent.borrow().last_error.clone());
                if let Some(error) = error.filter(|_| status.error.is_empty()) {
                    status.error = error;
                }
            }
        }
    }

    /// Why the certificate is invalid by this machine's clock. All connections fail then, with less
    /// helpful errors. A temporary certificate does not count, because the clock may be wrong.
    fn invalid_certificate(&self) -> Option<String> {
        let (not_before, not_after) = self.key_file.credentials().validity();
        let now = self.security.clock().now();
        let time = |time: SystemTime| humantime::format_rfc3339_seconds(time);
        let what = match now {
            now if now > not_after => format!("certificate expired: it ended {}", time(not_after)),
            now if now < not_before => {
                format!("certificate not valid yet: it begins {}", time(not_before))
            }
            _ => return None,
        };
        Some(format!("this node's {what}, and this machine's clock says {}", time(now)))
    }

    /// The cluster's join tokens and unlock key.
    pub async fn keys(&self) -> Result<GetKeysResponse, NodeError> {
        let manager = self.manager().ok_or(NodeError::NotManager)?;
        // The keys may have been rotated on another manager.
        manager.read_barrier().await?;
        let cluster = manager.cluster().ok_or(NodeError::NotReady)?;
        let tokens = cluster.root_ca.as_ref().and_then(|root| root.join_tokens.clone());
        let tokens = tokens.unwrap_or_default();
        let unlock_key = skep_objects::cluster::unlock_key(&cluster)
            .and_then(|key| UnlockKey::from_raw(&key.key))
            .map(|key| key.expose().to_string());
        Ok(GetKeysResponse {
            worker_join_token: tokens.worker,
            manager_join_token: tokens.manager,
            unlock_key: unlock_key.unwrap_or_default(),
        })
    }

    /// A warning about the effect of leaving; `None` if it is harmless.
    pub fn leave_warning(&self) -> Option<String> {
        if self.identity().role != Role::Manager || self.original.is_some() {
            return None;
        }
        let Some(manager) = self.manager() else { return Some(LOST_CONSENSUS.to_owned()) };
        let status = manager.raft().status();
        let members = status.members.voters().count();
        if members <= 1 {
            return Some(
                "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message."
                    .to_owned(),
            );
        }
        let reachable =
            status.members.voters().filter(|member| status.reachable(member.raft_id)).count();
        Some(match manager.raft().check_removal(status.own) {
            Err(skep_raft::MembershipError::QuorumLoss { remaining, needed, .. }) => format!(
                "Removing this node leaves {} managers out of {members}; {needed} of the {remaining} remaining ones \
                 have to be reachable. Without a Raft quorum your swarm will be inaccessible. {LOST_CONSENSUS}",
                reachable.saturating_sub(1)
            ),
            _ => format!(
                "Demote it first (`skep node demote`), so that its place in the quorum is given up. {LOST_CONSENSUS}"
            ),
        })
    }

    /// Leaves the raft group for good, if this node is a manager: transfers the leadership and
    /// removes the member, as far as others can be reached and the quorum allows it. Bounded in
    /// time; errors are ignored.
    pub async fn leave_raft_group(&self) {
        self.leaving.cancel();
        if let Some(manager) = self.manager() {
            manager.leave_raft_group().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_founder_may_ask_for() {
        let options = |pools: &[&str], size| NewClusterOptions {
            default_address_pool: pools.iter().map(|&p| p.to_owned()).collect(),
            subnet_size: size,
            ..Default::default()
        };
        let cases = [
            (options(&[], 0), None),
            (options(&["10.20.0.0/16", "10.21.0.0/16"], 24), None),
            (options(&["10.20.0.0"], 0), Some("is not a subnet")),
            (options(&["10.20.0.0/16", "10.20.1.0/24"], 0), Some("overlap")),
            (options(&["10.20.0.0/16"], 8), Some("does not fit")),
            (options(&[], 31), Some("between 1 and 30")),
            (options(&[], 8), Some("no addresses for a second network")),
            (options(&["10.20.0.0/24"], 24), None),
            (options(&["10.20.0.0/26"], 0), Some("is smaller than one /24 subnet")),
            (NewClusterOptions { data_path_port: 4790, ..options(&[], 0) }, None),
            (
                NewClusterOptions { data_path_port: 80, ..options(&[], 0) },
                Some("Datapath port number is not in valid range (1024-49151)"),
            ),
        ];
        for (options, expected) in cases {
            match (options.check(), expected) {
                (Ok(()), None) => {}
                (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
                (result, expected) => panic!("{options:?}: {result:?}, expected {expected:?}"),
            }
        }
        let short =
            NewClusterOptions { node_cert_expiry: Duration::from_secs(60), ..Default::default() };
        assert!(short.check().is_err());
    }

    #[test]
    fn a_join_needs_a_token_that_is_one() {
        assert!(JoinPlan::new(vec!["h:1".into()], "SWMTKN-1-x").is_err());
        assert!(JoinPlan::new(vec![], "SWMTKN-1-x").is_err());
    }
}
