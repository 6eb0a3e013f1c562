//! Runs a node: its agent and its renewals always, a manager while its certificate says manager.
//!
//! ```text
//!   certificate says manager ──▶ manager runs ──▶ removed from the raft group ─┐
//!         ▲                          │                                         │ log archived
//!         └── renewed ◀── worker ◀───┴── certificate says worker ◀─────────────┘
//! ```

use std::{path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use skep_agent::{Agent, AgentState, Remotes};
use skep_ca::{
    Clock, Credentials, KeyFile, Role, RootCa, SecurityConfig, connect,
    enroll::{self, Managers},
    renewal::{self, Renewals},
};
use skep_work::Activity;
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tracing::{error, info, warn};

use super::{
    Manager, Node, NodeError, NodeExit, NodeFiles,
    agent::{IdentityHooks, RenewalManagers, agent},
    archive,
    lock::keyring,
    manager::{ManagerConfig, ManagerExit, ManagerStart, ManagerTask},
    port::PortBinder,
    remote::Remote,
    removal::{promoted_again, removal_reason, removed_from_cluster},
};
use crate::config::Config;

/// How long a manager that was removed from the raft group waits for its worker certificate before
/// it asks (SwarmKit's figure).
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(16);
/// Pause before a manager that did not come up is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// The error of a manager that was restored from an old copy.
const LOST_LOG: &str = "this manager's log lacks what it has acknowledged, as after putting its state folder back from an older copy; \
     it joins the raft group anew under another raft id, which needs a majority of the other managers";
/// Pause before the CA is asked again whether the node was removed, when other managers say so and
/// it did not confirm it.
const REMOVAL_CHECK_PAUSE: Duration = Duration::from_secs(5);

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

/// Starts a node. With a first manager it returns when that one is ready; the error of one that is
/// not is the caller's.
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
                // Without a log it had to ask the others. They may be away, or have demoted or
                // removed this node. Its agent finds that out, and meanwhile the manager is tried
                // again.
                Err(
                    error @ (NodeError::Join { .. }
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
    });
    let task = tokio::spawn(supervisor.run(agent, managers, renewals, first, stop));
    Ok((node, task))
}

struct Supervisor {
    parts: Parts,
    /// The last that the node had as a manager.
    manager_credentials: Mutex<Credentials>,
    manager: watch::Sender<Option<Arc<Manager>>>,
    local: watch::Sender<Option<Channel>>,
    /// Why the manager of this node does not run.
    manager_error: watch::Sender<Option<String>>,
    /// Cancelled when the node begins to leave the swarm.
    leaving: CancellationToken,
}

impl Supervisor {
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
        let session = agent.watch();
        let agent_stop = CancellationToken::new();
        let agent_task = tokio::spawn({
            let stop = agent_stop.clone();
            async move { agent.run(stop).await }
        });
        let stop = stop.child_token();
        let exit = {
            let following = self.follow_role(first, session.clone(), &*managers, &renewals, &stop);
            tokio::pin!(following);
            let removed = async {
                tokio::select! {
                    reason = removed_from_cluster(session, &*managers, &security) => reason,
                    reason = self.called_removed() => reason,
                }
            };
            tokio::select! {
                exit = &mut following => exit,
                reason = removed => {
                    // Its manager must release the log first.
                    stop.cancel();
                    following.await;
                    NodeExit::Removed { reason }
                }
            }
        };
        self.forget_manager();
        let exit = match exit {
            NodeExit::Removed { reason } => self.removed(reason).await,
            exit => exit,
        };
        renewing.abort();
        agent_stop.cancel();
        // Its end is only a matter of closing a connection.
        let _ = agent_task.await;
        exit
    }

    /// Runs a manager whenever the certificate has the manager role, until `stop`.
    async fn follow_role(
        &self,
        first: Option<ManagerTask>,
        session: watch::Receiver<AgentState>,
        managers: &dyn Managers,
        renewals: &Renewals,
        stop: &CancellationToken,
    ) -> NodeExit {
        // A manager's certificate without a running manager: its first start found no log.
        let mut lost_log = first.is_none();
        let mut running = first;
        let mut was_worker = false;
        loop {
            if stop.is_cancelled() {
                return NodeExit::Stopped;
            }
            let Some(mut manager) = running.take() else {
                if self.parts.security.identity().role == Role::Worker {
                    (was_worker, lost_log) = (true, false);
                    self.manager_error.send_replace(None);
                }
                tokio::select! {
                    () = role_becomes(&self.parts.security, Role::Manager) => {}
                    () = stop.cancelled() => return NodeExit::Stopped,
                }
                // Without a log it has to give up its raft id first.
                let next =
                    if lost_log { ManagerStart::Restart } else { ManagerStart::Join(Vec::new()) };
                let started = tokio::select! {
                    started = self.start_manager(next, None) => started,
                    () = stop.cancelled() => return NodeExit::Stopped,
                };
                match started {
                    Ok(manager) => {
                        Activity::ManagerStart.succeeded();
                        // An operator has promoted it.
                        if std::mem::take(&mut was_worker) {
                            self.parts.files.delete_removed_manager().await;
                        }
                        lost_log = false;
                        self.manager_error.send_replace(None);
                        running = Some(manager);
                    }
                    Err(error) => {
                        warn!(failing = Activity::ManagerStart.id(), %error, "starting the manager failed; retrying");
                        if lost_log {
                            let text = format!("{LOST_LOG}; not yet: {error}");
                            self.manager_error.send_replace(Some(text));
                        }
                        tokio::select! {
                            () = tokio::time::sleep(RESTART_PAUSE) => {}
                            () = stop.cancelled() => return NodeExit::Stopped,
                        }
                    }
                }
                continue;
            };
            let exit = tokio::select! {
                exit = manager.ended() => exit,
                () = self.until_worker() => {
                    info!("this node is now a worker; stopping its manager");
                    manager.stop();
                    match manager.ended().await {
                        failed @ ManagerExit::Failed(_) => failed,
                        ManagerExit::Stopped
                        | ManagerExit::Removed
                        | ManagerExit::LostEntries(_) => ManagerExit::Removed,
                    }
                }
                () = stop.cancelled() => {
                    manager.stop();
                    manager.ended().await
                }
            };
            self.forget_manager();
            match exit {
                ManagerExit::Stopped => return NodeExit::Stopped,
                ManagerExit::Failed(error) => return NodeExit::Failed { error },
                ManagerExit::LostEntries(reason) => match self.archive_old_copy().await {
                    Ok(folder) => {
                        error!(%reason, folder = %folder.display(), "{LOST_LOG}; the old log is kept");
                        self.manager_error.send_replace(Some(LOST_LOG.to_owned()));
                        lost_log = true;
                    }
                    Err(error) => return NodeExit::Failed { error: format!("{reason}; {error}") },
                },
                ManagerExit::Removed => {
                    let promoted = promoted_again(session.clone());
                    if let Err(error) = self.archive().await {
                        return NodeExit::Failed { error: error.to_string() };
                    }
                    let removal = tokio::select! {
                        reason = self.await_worker_role(managers, renewals, stop) => reason,
                        () = promoted, if !self.leaving.is_cancelled() => None,
                    };
                    if let Some(reason) = removal {
                        return NodeExit::Removed { reason };
                    }
                }
            }
        }
    }

    /// Resolves when other members of the raft group refuse this manager because its node was
    /// removed, and the CA confirms it. A manager that was removed while it was down learns of it
    /// only here: its own agent talks to itself, and the others tell it nothing of the raft group
    /// any more.
    async fn called_removed(&self) -> String {
        let mut running = self.manager.subscribe();
        loop {
            let manager = running.borrow_and_update().clone();
            let called_removed = async {
                match &manager {
                    Some(manager) => manager.called_removed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                addrs = called_removed => {
                    let managers = enroll::Remotes::new(addrs);
                    // A group that has a leader knows its members better than whoever refuses one
                    // of them.
                    let works = manager.as_ref().is_some_and(|manager| manager.has_leader());
                    if !works
                        && let Some(reason) = removal_reason(&managers, &self.parts.security).await
                    {
                        return reason;
                    }
                    tokio::time::sleep(REMOVAL_CHECK_PAUSE).await;
                }
                _ = running.changed() => {}
            }
        }
    }

    /// After the removal from the raft group: waits for the worker certificate. Returns a reason if
    /// the cluster has removed the node.
    async fn await_worker_role(
        &self,
        managers: &dyn Managers,
        renewals: &Renewals,
        stop: &CancellationToken,
    ) -> Option<String> {
        for _ in 0..2 {
            tokio::select! {
                () = role_becomes(&self.parts.security, Role::Worker) => return None,
                () = stop.cancelled() => return None,
                () = tokio::time::sleep(ROLE_CHANGE_TIMEOUT) => {}
            }
            if let Some(reason) = removal_reason(managers, &self.parts.security).await {
                return Some(reason);
            }
            renewals.renew_now();
        }
        warn!("this node still has a manager certificate; joining the raft group again");
        None
    }

    /// Starts a manager and waits until it is ready.
    async fn start_manager(
        &self,
        start: ManagerStart,
        remote: Option<Remote>,
    ) -> Result<ManagerTask, NodeError> {
        let Parts { config, files, clock, security, key_file, remotes, advertise } = &self.parts;
        let binder = PortBinder { config, files, security };
        let remote = match remote {
            Some(remote) => remote,
            None if advertise.is_empty() && !files.has_raft_log()? => binder.for_join().await?,
            None => binder.for_restart(None).await?.0,
        };
        // This node cannot answer: it does not lead.
        let own = security.identity().node_id;
        let known = || -> Vec<String> {
            let remotes = remotes.watch();
            let others = remotes.borrow();
            let others = others.iter().filter(|known| known.node_id != own.as_str());
            others.map(|known| known.addr.clone()).collect()
        };
        let start = match start {
            // An earlier attempt may have created a log; continue with it.
            ManagerStart::Join(addrs) if addrs.is_empty() && files.has_raft_log()? => {
                ManagerStart::Restart
            }
            ManagerStart::Join(addrs) if addrs.is_empty() => ManagerStart::Join(known()),
            // The daemon was stopped before it had a log.
            ManagerStart::Restart if files.is_joining()? => ManagerStart::Join(known()),
            ManagerStart::Restart if !files.has_raft_log()? => ManagerStart::Rejoin(known()),
            start => start,
        };
        let advertise = match (advertise.is_empty(), &config.advertise) {
            (false, _) => advertise.clone(),
            (true, Some(advertise)) => advertise.with_default_port(remote.addr.port()),
            (true, None) => remote.addr.to_string(),
        };
        let founder = matches!(start, ManagerStart::Found(_));
        let joins = matches!(start, ManagerStart::Join(_));
        let rejoins = matches!(start, ManagerStart::Rejoin(_));
        if joins {
            files.begin_join()?;
        }
        let hostname = &config.hostname;
        let config = ManagerConfig {
            security: security.clone(),
            key_file: key_file.clone(),
            keyring: keyring(key_file).await?,
            clock: clock.clone(),
            raft_dir: files.raft(),
            engine: config.engine.clone(),
            backups: config.backups.clone(),
            remote,
            advertise,
            availability: config.availability,
        };
        let waits = !matches!(start, ManagerStart::Restart | ManagerStart::ForceNewCluster);
        let (manager, mut task) = Manager::start(config, start).await?;
        manager.access().audit.resume(hostname);
        files.end_join()?;
        // A restarted manager may have to wait for the others, but its operator needs access now.
        if waits && let Err(error) = manager.ready(founder).await {
            // The group may have removed it, after a demotion. That is handled like the end of any
            // other manager.
            if rejoins && matches!(error, NodeError::Ended(_)) {
                return Ok(task);
            }
            if joins {
                // While its raft node runs: the group may need its vote to let it go.
                let left = manager.leave_raft_group().await;
                task.stop();
                task.ended().await;
                // If the group still counts the member, it continues with its log at the next
                // start.
                if left {
                    files.delete_raft()?;
                }
            }
            return Err(error);
        }
        self.manager.send_replace(Some(manager));
        self.local.send_replace(Some(connect::unix(&self.parts.config.control)));
        Ok(task)
    }

    fn forget_manager(&self) {
        self.local.send_replace(None);
        self.manager.send_replace(None);
    }

    /// Resolves when the node is a worker; keeps the credentials that it has until then.
    async fn until_worker(&self) {
        let security = &self.parts.security;
        let mut changes = security.watch();
        loop {
            changes.mark_unchanged();
            let credentials = security.credentials();
            if credentials.identity().role == Role::Worker {
                return;
            }
            *self.manager_credentials.lock() = credentials;
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Archives the log of a removed manager. Returns the folder, if there is one.
    async fn archive(&self) -> Result<Option<PathBuf>, NodeError> {
        self.move_log(archive::archive).await
    }

    /// Archives a log that was restored from an old copy. Returns the folder.
    async fn archive_old_copy(&self) -> Result<PathBuf, NodeError> {
        self.move_log(archive::archive_old_copy).await
    }

    async fn move_log<T: Send + 'static>(
        &self,
        to: fn(&NodeFiles, &RootCa, &KeyFile, Credentials) -> Result<T, NodeError>,
    ) -> Result<T, NodeError> {
        let Parts { files, key_file, security, .. } = &self.parts;
        let (files, key_file, root) = (files.clone(), key_file.clone(), security.root());
        let credentials = self.manager_credentials.lock().clone();
        let work = move || to(&files, &root, &key_file, credentials);
        let done = skep_host::spawn_blocking(work).await;
        done.map_err(|error| NodeError::Ended(error.to_string()))?
    }

    /// The cluster has removed the node.
    async fn removed(&self, reason: String) -> NodeExit {
        match self.archive().await {
            Ok(None) => NodeExit::Removed { reason },
            Ok(Some(folder)) => {
                let folder = folder.display();
                let reason = format!(
                    "{reason}; what it held as a manager is kept in {folder} until it has joined again"
                );
                NodeExit::Removed { reason }
            }
            Err(error) => NodeExit::Failed { error: format!("{reason}; {error}") },
        }
    }
}

async fn role_becomes(security: &SecurityConfig, role: Role) {
    let mut changes = security.watch();
    loop {
        changes.mark_unchanged();
        if security.identity().role == role {
            return;
        }
        if changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Node {
    /// Waits for the node's first session. Returns whether it has one in time.
    pub async fn wait_for_session(&self, limit: Duration) -> bool {
        let mut agent = self.agent.clone();
        let registered = agent.wait_for(|state| state.session_id.is_some());
        let registered = tokio::time::timeout(limit, registered).await.is_ok_and(|r| r.is_ok());
        if !registered {
            warn!("no session with a manager yet; continuing in the background");
        }
        registered
    }
}
