//! Runs a node: its agent and its renewals always, a manager while its certificate says manager.
//!
//! ```text
//!   certificate says manager ──▶ manager runs ──▶ removed from the raft group ─┐
//!         ▲                          │                                         │ log archived
//!         └── renewed ◀── worker ◀───┴── certificate says worker ◀─────────────┘
//! ```
//!
//! `role` has that cycle, `manager_start` starts a manager, and `removed` handles a removal.
//! `clones` keeps the node from running on a clone of its machine.

mod clones;
mod manager_start;
mod removed;
mod role;

use std::sync::Arc;

use parking_lot::Mutex;
use skep_agent::{Agent, Remotes};
use skep_ca::{
    Clock, Credentials, KeyFile, SecurityConfig,
    enroll::Managers,
    renewal::{self, Renewals},
};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tracing::warn;

pub use self::clones::original_among;
use super::{
    Manager, Node, NodeError, NodeExit, NodeFiles,
    agent::{IdentityHooks, RenewalManagers, agent},
    manager::{ManagerStart, ManagerTask},
    remote::Remote,
    removal::removed_from_cluster,
    temporary_certificate,
};
use crate::config::Config;

/// The parts of a node.
pub struct Parts {
    /// The daemon's settings.
    pub config: Config,
    /// The state folder.
    pub files: NodeFiles,
    /// The time of day.
    pub clock: Clock,
    /// Certificate, key and roots in use.
    pub security: SecurityConfig,
    /// Certificate and key on disk.
    pub key_file: KeyFile,
    /// The known managers.
    pub remotes: Arc<Remotes>,
    /// `host:port` for the others; empty if the node started as a worker.
    pub advertise: String,
}

/// The manager that a node begins with.
pub struct FirstManager {
    /// How the manager starts.
    pub start: ManagerStart,
    /// The manager's listener, if it is already bound.
    pub remote: Option<Remote>,
}

/// Starts a node. With a `first` manager, returns when that manager is ready, or with its error.
pub async fn start(
    parts: Parts,
    first: Option<FirstManager>,
    stop: CancellationToken,
) -> Result<(Arc<Node>, JoinHandle<NodeExit>), NodeError> {
    let (manager_tx, manager) = watch::channel(None);
    let (local_tx, local) = watch::channel(None);
    let (manager_error_tx, manager_error) = watch::channel(None);
    let supervisor = Supervisor {
        manager_credentials: Mutex::new(parts.security.credentials()),
        parts,
        manager: manager_tx,
        local: local_tx,
        manager_error: manager_error_tx,
        leaving: CancellationToken::new(),
        agent_stop: CancellationToken::new(),
    };

    let first = match first {
        Some(FirstManager { start, remote }) => {
            let joins = matches!(start, ManagerStart::Join(_));
            let files = &supervisor.parts.files;
            let resumes_without_log = matches!(start, ManagerStart::Restart)
                && (files.is_joining()? || !files.has_raft_log()?);
            match supervisor.start_manager(start, remote).await {
                Ok(manager) => {
                    if joins {
                        files.delete_removed_manager().await;
                    }
                    Some(manager)
                }
                // A manager without a log has to join through the others. They may be down, or have
                // demoted or removed this node. The agent finds that out, and meanwhile the start
                // is retried.
                Err(
                    error @ (NodeError::Join { .. }
                    | NodeError::Clone { .. }
                    | NodeError::TimedOut { .. }
                    | NodeError::Ended(_)),
                ) if resumes_without_log => {
                    warn!(%error, "the manager of this node does not start");
                    supervisor.manager_error.send_replace(Some(error.to_string()));
                    None
                }
                Err(error) => return Err(error),
            }
        }
        None => None,
    };

    let Parts { config, files, security, key_file, remotes, advertise, .. } = &supervisor.parts;
    let renewals = Renewals::default();
    let hooks = IdentityHooks {
        security: security.clone(),
        folder: files.certificates(),
        renewals: renewals.clone(),
    };
    let agent = agent(&config.hostname, hooks, local.clone(), remotes, files.remotes());
    let managers: Arc<dyn Managers> =
        Arc::new(RenewalManagers { remotes: Arc::clone(remotes), local, manager: manager.clone() });

    let node = Arc::new(Node {
        security: security.clone(),
        key_file: key_file.clone(),
        remotes: Arc::clone(remotes),
        manager,
        agent: agent.watch(),
        leaving: supervisor.leaving.clone(),
        manager_error,
        advertise: advertise.clone(),
        original: files.read_original(),
    });
    let task = match node.original() {
        Some(_) => tokio::spawn(supervisor.run_as_clone(agent, stop)),
        None => tokio::spawn(supervisor.run(agent, managers, renewals, first, stop)),
    };
    Ok((node, task))
}

struct Supervisor {
    parts: Parts,
    /// The last credentials that the node had as a manager. They are archived with its log.
    manager_credentials: Mutex<Credentials>,
    manager: watch::Sender<Option<Arc<Manager>>>,
    local: watch::Sender<Option<Channel>>,
    /// Why the manager of this node does not run.
    manager_error: watch::Sender<Option<String>>,
    /// Cancelled when the node begins to leave the swarm.
    leaving: CancellationToken,
    agent_stop: CancellationToken,
}

impl Supervisor {
    /// Runs only the agent, until the leader gives this clone the node's identity.
    async fn run_as_clone(self, agent: Agent, stop: CancellationToken) -> NodeExit {
        tokio::select! {
            exit = self.until_admitted(agent.watch()) => exit,
            () = agent.run(stop) => NodeExit::Stopped,
        }
    }

    async fn run(
        self,
        agent: Agent,
        managers: Arc<dyn Managers>,
        renewals: Renewals,
        first: Option<ManagerTask>,
        stop: CancellationToken,
    ) -> NodeExit {
        let security = self.parts.security.clone();
        let renewing = tokio::spawn(renewal::run(
            security.clone(),
            self.parts.key_file.clone(),
            Arc::clone(&managers),
            renewals.clone(),
        ));
        let replacing = tokio::spawn(temporary_certificate::run(
            security.clone(),
            self.parts.key_file.clone(),
            self.manager.subscribe(),
            renewals.clone(),
        ));
        let session = agent.watch();
        let agent_task = tokio::spawn({
            let stop = self.agent_stop.clone();
            async move { agent.run(stop).await }
        });

        let stop = stop.child_token();
        let exit = {
            let following = self.follow_role(first, session.clone(), &*managers, &renewals, &stop);
            tokio::pin!(following);
            let no_member = async {
                tokio::select! {
                    exit = self.until_clone(session.clone()) => exit,
                    reason = self.called_removed() => NodeExit::Removed { reason },
                    reason = removed_from_cluster(session, &*managers, &security) => {
                        NodeExit::Removed { reason }
                    }
                }
            };
            tokio::select! {
                exit = &mut following => exit,
                exit = no_member => {
                    // Its manager must release the log first.
                    stop.cancel();
                    following.await;
                    exit
                }
            }
        };

        self.forget_manager();
        let exit = match exit {
            NodeExit::Removed { reason } => self.removed(reason).await,
            exit => exit,
        };

        renewing.abort();
        replacing.abort();
        self.agent_stop.cancel();
        // The agent only has to close its connection, so this is quick.
        let _ = agent_task.await;
        exit
    }

    fn forget_manager(&self) {
        self.local.send_replace(None);
        self.manager.send_replace(None);
    }
}
