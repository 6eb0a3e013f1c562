//! A running manager: raft node, store, both listeners' services, and the control loops while it
//! leads.
//!
//! ```text
//!   remote listener ─ relay ─ gateway ─┐                    ┌─ control loops (leader only)
//!                                      ├─ services ─ store ─┤
//!   control socket ────────── gateway ─┘      └──── raft ───┘
//! ```

mod default_port;
mod join;
mod open;
mod wire;

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use skep_api::{
    ChannelPool, Gateway, ManagerProcess,
    gateway::RefusedCalls,
    raft_transport::{Refusal, RefusalReason},
};
use skep_backups::state::{BackupSource, ScheduleStatus};
use skep_ca::{Clock, KeyFile, SecurityConfig};
use skep_control::control::ControlService;
use skep_membership::gossip;
use skep_proto::{skep::GetRaftStatusResponse, swarmkit::Cluster};
use skep_raft::{Keyring, NodeHandle, RaftId, StopReason};
use skep_store::{Store, View};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tracing::{info, warn};

use self::{
    join::GroupEntry,
    open::{open_log, start_raft},
    wire::Frontend,
};
use super::{NodeError, error::chain, join_group, raft_admin::RaftAdminService, remote::Remote};
use crate::{
    access::{Access, port::UserPort},
    address::AddressStatus,
    diagnosis::{DiagnosisService, Reporter},
    engine::EngineHandle,
    leader::{LeaderServices, defaults::ClusterSeed},
};

/// The configuration of a manager.
pub struct ManagerConfig {
    /// The node's identity.
    pub security: SecurityConfig,
    /// Certificate and key on disk; also holds the keys of the raft log.
    pub key_file: KeyFile,
    /// The keys of the raft log.
    pub keyring: Keyring,
    /// The time of day.
    pub clock: Clock,
    /// Folder of the raft log.
    pub raft_dir: PathBuf,
    /// The state of the local Docker Engine, for reports.
    pub engine: EngineHandle,
    /// The state of scheduled backups.
    pub backups: ScheduleStatus,
    /// The state of the advertised address.
    pub address: AddressStatus,
    /// The remote listener, bound.
    pub remote: Remote,
    /// `host:port` for the others; a joiner may leave the host unspecified, the leader then fills
    /// it in.
    pub advertise: String,
    /// The availability of this node, if it creates the cluster.
    pub availability: skep_proto::swarmkit::node_spec::Availability,
}

/// How a manager starts.
pub enum ManagerStart {
    /// Create a new cluster.
    Found(Box<ClusterSeed>),
    /// Join the raft group through one of these managers.
    Join(Vec<String>),
    /// Like `Join`, for a member that has lost its log. Its votes and acknowledged entries are
    /// forgotten, so it gets a new raft id.
    Rejoin(Vec<String>),
    /// Continue with the raft log.
    Restart,
    /// Continue with the raft log as the only member.
    ForceNewCluster,
}

/// Why a manager ended.
#[derive(Debug)]
pub enum ManagerExit {
    /// The manager was asked to stop.
    Stopped,
    /// The manager was removed from the raft group.
    Removed,
    /// The manager's log lacks acknowledged entries: it must join again with a new raft id.
    LostEntries(String),
    /// The manager failed with this error.
    Failed(String),
}

/// How long the first leader of a new cluster may take to write the first objects.
const INIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for receiving the cluster object: the snapshot of a large cluster may have to arrive
/// first.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout for leaving the raft group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A running manager.
pub struct Manager {
    listen_addr: SocketAddr,
    process: ManagerProcess,
    /// Gets the original's address if the leader refuses this manager as a clone.
    original: watch::Receiver<Option<String>>,
    raft: NodeHandle,
    store: Store,
    control: Arc<ControlService>,
    stale_control: Arc<ControlService>,
    admin: RaftAdminService,
    backups: BackupSource,
    local: Gateway<Routes>,
    pool: ChannelPool,
    services: LeaderServices,
    /// The other members at the time of the join. It may have to leave before it knows them from
    /// the log.
    initial_members: Vec<String>,
    /// The members that refuse this one, and why.
    refusals: watch::Receiver<BTreeMap<RaftId, Refusal>>,
    gossip_port: Arc<watch::Sender<gossip::GossipPortOwner>>,
    diagnosis: DiagnosisService,
    access: Arc<Access>,
    user_port: Arc<UserPort>,
    images: skep_images::Images,
    refused_calls: Arc<RefusedCalls>,
}

/// The task behind a [`Manager`].
pub struct ManagerTask {
    task: JoinHandle<ManagerExit>,
    stop: CancellationToken,
}

impl ManagerTask {
    /// Resolves when the manager has ended. May be called again only if it was dropped before it
    /// resolved.
    pub async fn ended(&mut self) -> ManagerExit {
        match (&mut self.task).await {
            Ok(exit) => exit,
            Err(error) => ManagerExit::Failed(format!("the manager's task failed: {error}")),
        }
    }

    /// Asks the manager to hand leadership over and stop.
    pub fn stop(&self) {
        self.stop.cancel();
    }
}

impl Drop for ManagerTask {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Manager {
    /// Starts a manager: it listens, enters the raft group, and serves. Returns when the raft node
    /// runs; [`ready`](Self::ready) waits for the cluster's objects.
    pub async fn start(
        config: ManagerConfig,
        start: ManagerStart,
    ) -> Result<(Arc<Manager>, ManagerTask), NodeError> {
        let stop = CancellationToken::new();
        // Stops what was started if this function fails or is dropped.
        let guard = stop.clone().drop_guard();
        let ManagerConfig {
            security,
            key_file,
            keyring,
            clock,
            raft_dir,
            engine,
            backups,
            address,
            remote,
            advertise,
            availability,
        } = config;

        let node_id = security.identity().node_id;
        let state_dir = raft_dir.parent().unwrap_or(&raft_dir).to_owned();
        let reporter = Reporter {
            state_dir,
            clock: clock.clone(),
            node: Some((security.clone(), key_file.clone())),
            known_managers: Vec::new(),
            manager: None,
            engine,
            backups,
            address,
        };

        let frontend =
            Frontend::listen(security, clock, remote, advertise, reporter, &stop).await?;
        let Frontend { pool, advertise, process, .. } = &frontend;

        let joins = matches!(start, ManagerStart::Join(_) | ManagerStart::Rejoin(_));
        let entering = async {
            let log = open_log(&raft_dir, &keyring, joins).await?;
            let entry = GroupEntry::new(start, pool, node_id, advertise, process).await?;
            let (seed, initial_members) = (entry.seed.clone(), entry.initial_members.clone());
            Ok((start_raft(entry, log, &frontend).await?, seed, initial_members))
        };
        let (running, seed, initial_members) = match entering.await {
            Ok(entered) => entered,
            Err(error) => {
                drop(guard);
                frontend.close().await;
                return Err(error);
            }
        };

        let started =
            frontend.serve(running, seed, initial_members, key_file, availability, stop.clone());
        guard.disarm();
        Ok(started)
    }

    /// Waits until this manager has the cluster's objects, and they are on its disk.
    pub async fn ready(&self, founder: bool) -> Result<(), NodeError> {
        let (limit, what, hint) = if founder {
            (INIT_TIMEOUT, "the first write of the new swarm", "see the daemon's log")
        } else {
            (
                CATCH_UP_TIMEOUT,
                "receiving the swarm's state from the leader",
                "check that the other managers can reach this one at the address it advertises",
            )
        };

        let arrives = async {
            // Nothing counts as applied before the snapshot that a joiner got is durable. A learner
            // gets its vote as soon as it has caught up.
            let admitted = |status: &Arc<skep_raft::Status>| {
                status.applied_index > 0 && status.members.is_voter(status.own)
            };
            if self.raft.watch_status().wait_for(admitted).await.is_err() {
                // The node has ended: its reason is waited for below.
                std::future::pending::<()>().await;
            }

            let kinds = [skep_store::Kind::Cluster];
            loop {
                let (view, mut watcher) = self.store.watch(skep_store::Selector::kinds(&kinds));
                if view.count::<Cluster>() > 0 {
                    return;
                }
                drop(view);
                // An error means that there were too many changes at once. The next view covers
                // that too.
                let _ = watcher.next().await;
            }
        };

        tokio::select! {
            result = tokio::time::timeout(limit, arrives) => {
                result.map_err(|_| NodeError::TimedOut { what, seconds: limit.as_secs(), hint })
            }
            reason = self.raft.stopped() => Err(NodeError::Ended(chain(&reason))),
        }
    }

    /// The address on which the manager listens for other nodes.
    pub fn listen_addr(&self) -> SocketAddr {
        self.listen_addr
    }

    /// The service for the control socket.
    pub fn local_service(&self) -> Gateway<Routes> {
        self.local.clone()
    }

    /// Returns the Control service, if this manager leads. It does not authorize callers: use it in
    /// direct calls.
    pub fn leading_control(&self) -> Option<Arc<ControlService>> {
        self.leads().then(|| self.control.clone())
    }

    /// Returns a Control service that reads from this manager's own store, once that has every
    /// acknowledged write. It does not authorize callers.
    pub fn objects(&self) -> Arc<ControlService> {
        self.control.clone()
    }

    /// Like [`leading_control`](Self::leading_control), for reads that may be stale. They need no
    /// leader.
    pub fn stale_control(&self) -> Arc<ControlService> {
        self.stale_control.clone()
    }

    /// Returns the source for backups of this manager's copy of the swarm's state.
    pub fn backups(&self) -> &BackupSource {
        &self.backups
    }

    /// The committed state.
    pub fn view(&self) -> View {
        self.store.view()
    }

    /// The raft group as this manager sees it.
    pub fn raft_status(&self) -> GetRaftStatusResponse {
        self.admin.status()
    }

    /// Which process has the gossip port of this machine.
    pub fn gossip_port(&self) -> gossip::GossipPortOwner {
        self.gossip_port.borrow().clone()
    }

    /// Returns the service that diagnoses the swarm from this manager.
    pub fn diagnosis(&self) -> &DiagnosisService {
        &self.diagnosis
    }

    /// The services that work only while this manager leads.
    pub fn leader_services(&self) -> &LeaderServices {
        &self.services
    }

    /// Returns the access control that authorizes and audits the calls of clients.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// The part of the listener that is for users.
    pub fn user_port(&self) -> &UserPort {
        &self.user_port
    }

    /// The files of the swarm's images, for callers in this process.
    pub fn image_files(&self) -> &impl skep_proto::skep::image_files_server::ImageFiles {
        &self.images
    }

    /// The raft node.
    pub fn raft(&self) -> &NodeHandle {
        &self.raft
    }

    /// Connections to the other managers.
    pub fn pool(&self) -> &ChannelPool {
        &self.pool
    }

    /// The cluster object.
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        skep_objects::cluster::get(&self.store.view()).cloned()
    }

    /// Whether this manager's raft group has a leader, as far as it knows.
    pub fn has_leader(&self) -> bool {
        self.raft.status().leader.is_some()
    }

    /// Explains why this manager has no leader, if other members refuse it permanently.
    pub fn refusal(&self) -> Option<String> {
        if self.has_leader() {
            return None;
        }
        self.refusals.borrow().values().next().map(Refusal::to_string)
    }

    /// Resolves when other members say that this manager's node was removed from the cluster.
    /// Returns their addresses.
    pub async fn called_removed(&self) -> Vec<String> {
        let say_so = |refusals: &BTreeMap<RaftId, Refusal>| -> Vec<String> {
            let saying = refusals.values().filter(|r| r.reason == RefusalReason::NodeRemoved);
            saying.map(|refusal| refusal.addr.clone()).collect()
        };
        let mut refusals = self.refusals.clone();
        let refused = refusals.wait_for(|refusals| !say_so(refusals).is_empty()).await;
        match refused.map(|refusals| say_so(&refusals)) {
            Ok(addrs) => addrs,
            // The raft node has ended.
            Err(_) => std::future::pending().await,
        }
    }

    /// Resolves when the leader refuses this manager's new address, because the member still
    /// answers at its old one. Returns that address.
    pub async fn refused_as_clone(&self) -> String {
        let mut original = self.original.clone();
        match original.wait_for(Option::is_some).await.ok().and_then(|found| found.clone()) {
            Some(original) => original,
            // The raft node has ended.
            None => std::future::pending().await,
        }
    }

    /// Returns the identity of this process, which distinguishes the manager from a clone of it.
    pub fn process(&self) -> &ManagerProcess {
        &self.process
    }

    /// Returns the addresses of the other members of the group.
    pub fn other_managers(&self) -> Vec<String> {
        let status = self.raft.status();
        if status.members.is_empty() {
            return self.initial_members.clone();
        }
        let others = status.members.members().filter(|member| member.raft_id != status.own);
        others.map(|member| member.addr.clone()).collect()
    }

    /// This manager's address in the raft group.
    pub fn advertised_addr(&self) -> Option<String> {
        let status = self.raft.status();
        status.members.get(status.own).map(|member| member.addr.clone())
    }

    /// Returns how many calls of other nodes this manager has refused since its start.
    pub fn refused_calls(&self) -> u64 {
        self.refused_calls.count()
    }

    /// The address at which this machine reaches the listener.
    pub fn local_addr(&self) -> SocketAddr {
        match self.listen_addr {
            addr if !addr.ip().is_unspecified() => addr,
            SocketAddr::V4(addr) => (Ipv4Addr::LOCALHOST, addr.port()).into(),
            SocketAddr::V6(addr) => (Ipv6Addr::LOCALHOST, addr.port()).into(),
        }
    }

    /// Returns once this manager's store holds every write that was acknowledged before the call.
    pub async fn read_barrier(&self) -> Result<(), NodeError> {
        match self.raft.read_barrier().await {
            Ok(_) => Ok(()),
            Err(error) => Err(NodeError::NoQuorum(error.to_string())),
        }
    }

    /// Leaves the raft group, if other members can be reached and the quorum allows it. Returns
    /// whether this manager is no longer a member.
    pub async fn leave_raft_group(&self) -> bool {
        // The others have removed it already.
        if let Some(StopReason::Removed) = self.raft.stopped().now_or_never() {
            return true;
        }

        let status = self.raft.status();
        let others = self.other_managers();
        if others.is_empty() {
            return true;
        }

        let leaving = async {
            if self.leads() {
                self.raft.transfer(None).await?;
            }
            anyhow::Ok(join_group::leave(&self.pool, &others, status.own, &self.process).await?)
        };
        match tokio::time::timeout(LEAVE_TIMEOUT, leaving).await {
            Ok(Ok(())) => {
                info!("this manager has left the raft group");
                true
            }
            Ok(Err(reason)) => {
                warn!(
                    %reason,
                    "the raft group was not left: its other managers still count this one"
                );
                false
            }
            Err(_) => {
                warn!(
                    "the raft group was not left in time: its other managers still count this one"
                );
                false
            }
        }
    }

    /// Whether this manager leads.
    pub fn leads(&self) -> bool {
        self.raft.status().leads()
    }
}
