//! The actor: processes the operator's requests, and notices when the node stops by itself.

use std::{future::pending, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use skep_ca::{Clock, UnlockKey};
use skep_proto::swarmkit::node_spec;

use super::State;
use crate::{
    backup::schedule::ScheduleStatus,
    config::{Address, Config},
    local_engine::{EngineJoinOptions, LocalEngine},
    node::{
        FolderLock, JoinPlan, NewClusterOptions, Node, NodeError, NodeExit, NodeFiles, NodeTask,
        RestorePlan, StartMode, is_specific,
    },
};

/// Maximum number of queued requests; they are processed one at a time.
const REQUESTS_MAX: usize = 16;
/// How long a node may take to stop, hand-over of leadership included.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The daemon is part of a cluster.
    #[error(
        "this node is already part of a swarm. Use \"skep swarm leave\" to leave this swarm and join another one."
    )]
    AlreadyInSwarm,
    /// The engine is part of a cluster, and the daemon was to create another one.
    #[error(
        "the Docker Engine of this machine is already part of a swarm. Use \"skep takeover run\" on a manager, or \"skep swarm join\" on a worker. For a separate swarm, start skepd with --engine none."
    )]
    EngineInSwarm,
    /// The daemon is not part of a cluster.
    #[error(
        "this node is not part of a swarm. Use \"skep swarm init\" or \"skep swarm join\" to make it part of one."
    )]
    NotInSwarm,
    /// The key on disk is sealed.
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Use \"skep swarm unlock\" to unlock it."
    )]
    Locked,
    /// Unlocking a swarm that is not locked.
    #[error("swarm is not locked")]
    NotLocked,
    /// The unlock key does not open the key on disk.
    #[error(
        "swarm could not be unlocked: invalid key provided. `skep swarm unlock-key` on another manager prints the right one."
    )]
    InvalidUnlockKey,
    /// Leaving would remove a manager from the raft group.
    #[error(
        "You are attempting to leave the swarm on a node that is participating as a manager. {detail}"
    )]
    LeaveManager {
        /// The effect on the swarm, and what to do.
        detail: String,
    },
    /// The request is invalid.
    #[error("{0}")]
    InvalidArgument(String),
    /// The node could not be brought up.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The daemon stops or has too much to do.
    #[error("the daemon is stopping or busy with other requests: try again")]
    Unavailable,
}

/// How to found a cluster.
#[derive(Clone, Debug, Default)]
pub struct InitOptions {
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Drop all other managers from the cluster.
    pub force_new_cluster: bool,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
    /// Address or interface of the paired engine for overlay traffic.
    pub data_path_addr: String,
    /// Settings of the new cluster.
    pub cluster: NewClusterOptions,
}

/// How to join a cluster.
#[derive(Clone, Debug, Default)]
pub struct JoinOptions {
    /// `host:port` of managers, tried in order.
    pub remotes: Vec<String>,
    /// The join token.
    pub token: String,
    /// Address or interface of the paired engine for overlay traffic.
    pub data_path_addr: String,
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
}

/// How to restore a cluster from a backup.
pub struct RestoreRequest {
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
    /// The backup.
    pub plan: RestorePlan,
}

type Reply<T> = oneshot::Sender<Result<T, DaemonError>>;

enum Request {
    Init(Box<InitOptions>, Reply<Arc<Node>>),
    Join(Box<JoinOptions>, Reply<Arc<Node>>),
    Restore(Box<RestoreRequest>, Reply<Arc<Node>>),
    Leave { force: bool, reply: Reply<()> },
    Unlock(UnlockKey, Reply<()>),
}

/// A handle on a running daemon; clones share it.
#[derive(Clone)]
pub struct Daemon {
    requests: mpsc::Sender<Request>,
    state: watch::Receiver<State>,
    config: Arc<Config>,
    schedule: ScheduleStatus,
}

impl Daemon {
    /// Locks the state folder and starts the actor, which first resumes the node in that folder. The returned future
    /// must be polled. It ends when `shutdown` is triggered and the node has stopped.
    pub fn start(
        config: Config,
        clock: Clock,
        shutdown: CancellationToken,
    ) -> Result<(Daemon, BoxFuture<'static, ()>), NodeError> {
        match skep_api::fd_limit::raise() {
            Ok(limit) => info!(?limit, "limit of open files"),
            Err(error) => warn!(%error, "raising the limit of open files failed"),
        }
        let config = Arc::new(config);
        let (requests, inbox) = mpsc::channel(REQUESTS_MAX);
        let (state_tx, state) = watch::channel(State::Pending);
        let files = NodeFiles::new(&config.state_dir);
        let lock = files.claim()?;
        let actor = Actor {
            config: Arc::clone(&config),
            files,
            clock,
            state: state_tx,
            running: None,
            _lock: lock,
        };
        let schedule = ScheduleStatus::default();
        Ok((Daemon { requests, state, config, schedule }, Box::pin(actor.run(inbox, shutdown))))
    }

    /// The current state.
    pub fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Watches the state.
    pub fn watch_state(&self) -> watch::Receiver<State> {
        self.state.clone()
    }

    /// The configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// How backups at regular times go.
    pub fn schedule_status(&self) -> &ScheduleStatus {
        &self.schedule
    }

    /// The Docker Engine of this machine.
    pub fn engine(&self) -> Option<&LocalEngine> {
        self.config.engine.get()
    }

    /// Creates a cluster. Continues if the future is dropped.
    pub async fn init(&self, mut options: InitOptions) -> Result<Arc<Node>, DaemonError> {
        if let (Some(engine), State::Inactive { .. }) = (self.engine(), self.state())
            && engine.rules_out_init().await
        {
            return Err(DaemonError::EngineInSwarm);
        }
        self.prepare_engine(&mut options.availability, &options.data_path_addr, "")?;
        self.ask_with_engine(|reply| Request::Init(Box::new(options), reply)).await
    }

    /// Joins a cluster. Continues if the future is dropped.
    pub async fn join(&self, mut options: JoinOptions) -> Result<Arc<Node>, DaemonError> {
        self.prepare_engine(&mut options.availability, &options.data_path_addr, &options.token)?;
        self.ask_with_engine(|reply| Request::Join(Box::new(options), reply)).await
    }

    /// Restores a cluster from a backup. Continues if the future is dropped.
    pub async fn restore(&self, mut request: RestoreRequest) -> Result<Arc<Node>, DaemonError> {
        self.prepare_engine(&mut request.availability, "", "")?;
        self.ask(|reply| Request::Restore(Box::new(request), reply)).await
    }

    /// Leaves the cluster and deletes the node's state.
    pub async fn leave(&self, force: bool) -> Result<(), DaemonError> {
        // Only an engine that was seen in this swarm leaves with the daemon.
        self.wait_for_engine().await;
        self.ask_with_engine(|reply| Request::Leave { force, reply }).await
    }

    /// With an engine, the availability is that of the engine's node, which gets the tasks.
    fn prepare_engine(
        &self,
        availability: &mut Option<node_spec::Availability>,
        data_path_addr: &str,
        token: &str,
    ) -> Result<(), DaemonError> {
        if let (Some(engine), State::Inactive { .. }) = (self.engine(), self.state()) {
            let options = EngineJoinOptions {
                availability: availability.take().unwrap_or_default(),
                data_path_addr: data_path_addr.to_owned(),
                token: token.trim().to_owned().into(),
            };
            options.check().map_err(DaemonError::InvalidArgument)?;
            engine.set_options(options);
        }
        Ok(())
    }

    async fn ask_with_engine<T>(
        &self,
        request: impl FnOnce(Reply<T>) -> Request,
    ) -> Result<T, DaemonError> {
        let answer = self.ask(request).await?;
        self.wait_for_engine().await;
        Ok(answer)
    }

    async fn wait_for_engine(&self) {
        if let Some(engine) = self.engine() {
            engine.follow().await;
        }
    }

    /// Opens a locked daemon.
    pub async fn unlock(&self, key: UnlockKey) -> Result<(), DaemonError> {
        self.ask(|reply| Request::Unlock(key, reply)).await
    }

    async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Result<T, DaemonError> {
        let (reply, answer) = oneshot::channel();
        self.requests.try_send(request(reply)).map_err(|_| DaemonError::Unavailable)?;
        answer.await.map_err(|_| DaemonError::Unavailable)?
    }
}

struct Running {
    node: Arc<Node>,
    task: NodeTask,
}

struct Actor {
    config: Arc<Config>,
    files: NodeFiles,
    clock: Clock,
    state: watch::Sender<State>,
    running: Option<Running>,
    /// Keeps other daemons off the state folder.
    _lock: FolderLock,
}

impl Actor {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>, shutdown: CancellationToken) {
        tokio::select! {
            () = self.resume() => {}
            () = shutdown.cancelled() => {}
        }
        loop {
            let ended = async {
                match &mut self.running {
                    Some(running) => running.task.ended().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => break,
                exit = ended => self.node_ended(exit),
                request = inbox.recv() => match request {
                    // A request that hangs (a join of an address that does not answer) must not keep the daemon up.
                    Some(request) => tokio::select! {
                        () = self.handle(request) => {}
                        () = shutdown.cancelled() => break,
                    },
                    None => break,
                },
            }
        }
        self.stop_node().await;
    }

    /// Resumes the node in the state folder.
    async fn resume(&mut self) {
        let found = self.files.discard_unfinished_restore().and_then(|()| self.files.found());
        let opened = match found {
            Ok(false) => Ok(State::Inactive { reason: None }),
            Ok(true) => self.open(None).await,
            Err(error) => Err(error.into()),
        };
        let state = opened.unwrap_or_else(|error| {
            error!(%error, "the node cannot go on with its state folder");
            State::Failed(error.to_string())
        });
        info!(state = state.name(), "daemon is up");
        self.state.send_replace(state);
    }

    /// Starts the node in the state folder; it may be locked.
    async fn open(&mut self, key: Option<UnlockKey>) -> Result<State, DaemonError> {
        let given = key.is_some();
        let key = match key {
            Some(key) => Some(key),
            // Without a key a locked manager waits for `skep swarm unlock`.
            None => self
                .files
                .unlock_key_from_file(self.config.unlock_key_file.as_deref())
                .inspect_err(|error| warn!(error = %error, "the unlock key file is not used"))
                .unwrap_or_default(),
        };
        let mode =
            StartMode::Resume { unlock_key: key, force_new_cluster: self.config.force_new_cluster };
        match Node::start(&self.config, self.files.clone(), self.clock.clone(), mode).await {
            Ok((node, task)) => Ok(self.active(node, task)),
            Err(NodeError::Locked) if given => Err(DaemonError::InvalidUnlockKey),
            Err(NodeError::Locked) => {
                warn!("the manager is locked and waits: `skep swarm unlock` opens it");
                Ok(State::Locked)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn active(&mut self, node: Arc<Node>, task: NodeTask) -> State {
        self.running = Some(Running { node: Arc::clone(&node), task });
        State::Active(node)
    }

    async fn handle(&mut self, request: Request) {
        match request {
            Request::Init(options, reply) => {
                let result = self.init(*options).await;
                // A caller that went away has no use for the answer.
                let _ = reply.send(result);
            }
            Request::Join(options, reply) => {
                let result = self.join(*options).await;
                let _ = reply.send(result);
            }
            Request::Restore(request, reply) => {
                let result = self.restore(*request).await;
                let _ = reply.send(result);
            }
            Request::Leave { force, reply } => {
                let result = self.leave(force).await;
                let _ = reply.send(result);
            }
            Request::Unlock(key, reply) => {
                let result = self.unlock(key).await;
                let _ = reply.send(result);
            }
        }
    }

    /// That the daemon may enter a cluster.
    fn check_outside(&self) -> Result<(), DaemonError> {
        match &*self.state.borrow() {
            // A failed attempt would delete a log that the operator may want to save.
            State::Inactive { .. } if self.files.has_raft_log()? => {
                Err(DaemonError::InvalidArgument(
                    "the state folder holds a manager's raft log, but its certificate is missing: restore \
                     certificates/swarm-node.crt and start again, or delete the folder's contents with \
                     `skep swarm leave --force`"
                        .to_owned(),
                ))
            }
            State::Inactive { .. } => Ok(()),
            State::Active(_) => Err(DaemonError::AlreadyInSwarm),
            State::Locked => Err(DaemonError::Locked),
            State::Pending => Err(DaemonError::Unavailable),
            State::Failed(text) => Err(DaemonError::InvalidArgument(format!(
                "this node has a state folder that it cannot go on with ({text}). \
                 `skep swarm leave --force` deletes it."
            ))),
        }
    }

    async fn init(&mut self, options: InitOptions) -> Result<Arc<Node>, DaemonError> {
        if options.force_new_cluster {
            let config = self.of_only_manager(options.advertise, None)?;
            return self.force_new_cluster(&config).await;
        }
        self.check_outside()?;
        options.cluster.check().map_err(DaemonError::InvalidArgument)?;
        let config = self.of_only_manager(options.advertise, options.availability)?;
        self.enter(&config, StartMode::NewCluster(options.cluster)).await
    }

    async fn restore(&mut self, request: RestoreRequest) -> Result<Arc<Node>, DaemonError> {
        self.check_outside()?;
        let config = self.of_only_manager(request.advertise, request.availability)?;
        self.enter(&config, StartMode::Restore(Box::new(request.plan))).await
    }

    async fn join(&mut self, options: JoinOptions) -> Result<Arc<Node>, DaemonError> {
        self.check_outside()?;
        let config = self.with_overrides(options.advertise, options.availability);
        let plan =
            JoinPlan::new(options.remotes, &options.token).map_err(DaemonError::InvalidArgument)?;
        self.enter(&config, StartMode::Join(plan)).await
    }

    fn with_overrides(
        &self,
        advertise: Option<Address>,
        availability: Option<node_spec::Availability>,
    ) -> Config {
        let mut config = (*self.config).clone();
        config.advertise = advertise.or(config.advertise);
        config.availability = availability.unwrap_or(config.availability);
        config
    }

    /// The configuration of a manager that has no leader to correct its address.
    fn of_only_manager(
        &self,
        advertise: Option<Address>,
        availability: Option<node_spec::Availability>,
    ) -> Result<Config, DaemonError> {
        let config = self.with_overrides(advertise, availability);
        match config.configured_advertise().filter(|addr| !is_specific(addr)) {
            None => Ok(config),
            Some(addr) => Err(DaemonError::InvalidArgument(format!(
                "no other node can reach the advertised address {addr}: give an address of this machine"
            ))),
        }
    }

    /// Starts a new node. After a failure its files are deleted.
    async fn enter(&mut self, config: &Config, mode: StartMode) -> Result<Arc<Node>, DaemonError> {
        self.files.allow_auto_engine()?;
        self.state.send_replace(State::Pending);
        match Node::start(config, self.files.clone(), self.clock.clone(), mode).await {
            Ok((node, task)) => {
                let state = self.active(Arc::clone(&node), task);
                self.state.send_replace(state);
                Ok(node)
            }
            Err(error) => {
                if let Err(left) = self.files.delete_all() {
                    warn!(error = %left, "what the failed attempt wrote cannot be deleted");
                }
                self.state.send_replace(State::Inactive { reason: None });
                Err(error.into())
            }
        }
    }

    async fn force_new_cluster(&mut self, config: &Config) -> Result<Arc<Node>, DaemonError> {
        if matches!(&*self.state.borrow(), State::Locked) {
            return Err(DaemonError::Locked);
        }
        if !self.files.found()? {
            return Err(DaemonError::NotInSwarm);
        }
        if self
            .running
            .as_ref()
            .is_some_and(|running| running.node.identity().role == skep_ca::Role::Worker)
        {
            return Err(NodeError::NotManager.into());
        }
        self.state.send_replace(State::Pending);
        // A running manager is unlocked, and must stay so across the restart.
        let unlock_key = self.running.as_ref().and_then(|running| running.node.unlock_key());
        self.stop_node().await;
        let mode = StartMode::Resume { unlock_key, force_new_cluster: true };
        match Node::start(config, self.files.clone(), self.clock.clone(), mode).await {
            Ok((node, task)) => {
                let state = self.active(Arc::clone(&node), task);
                self.state.send_replace(state);
                Ok(node)
            }
            Err(error) => {
                self.state.send_replace(State::Failed(error.to_string()));
                Err(error.into())
            }
        }
    }

    async fn leave(&mut self, force: bool) -> Result<(), DaemonError> {
        if !self.files.found()? {
            self.state.send_replace(State::Inactive { reason: None });
            if force && (self.files.has_raft_log()? || !self.files.archived_logs().is_empty()) {
                self.files.delete_archived_logs().await;
                return Ok(self.files.delete_all()?);
            }
            return Err(DaemonError::NotInSwarm);
        }
        if let Some(running) = &self.running {
            if !force && let Some(detail) = running.node.leave_warning() {
                return Err(DaemonError::LeaveManager { detail });
            }
            running.node.leave_raft_group().await;
        } else if !force {
            return Err(match &*self.state.borrow() {
                State::Locked => DaemonError::Locked,
                state => DaemonError::InvalidArgument(format!(
                    "this node is in state \"{}\"; `--force` deletes its state folder nevertheless",
                    state.name()
                )),
            });
        }
        self.stop_node().await;
        self.files.delete_all()?;
        if force {
            self.files.delete_archived_logs().await;
        }
        info!("left the swarm; the node's state is deleted");
        self.state.send_replace(State::Inactive { reason: None });
        Ok(())
    }

    async fn unlock(&mut self, key: UnlockKey) -> Result<(), DaemonError> {
        match &*self.state.borrow() {
            State::Locked => {}
            State::Inactive { .. } => return Err(DaemonError::NotInSwarm),
            State::Active(_) | State::Pending | State::Failed(_) => {
                return Err(DaemonError::NotLocked);
            }
        }
        match self.open(Some(key)).await {
            Ok(state) => {
                info!("unlocked");
                self.state.send_replace(state);
                Ok(())
            }
            Err(DaemonError::InvalidUnlockKey) => Err(DaemonError::InvalidUnlockKey),
            Err(error) => {
                self.state.send_replace(State::Failed(error.to_string()));
                Err(error)
            }
        }
    }

    fn node_ended(&mut self, exit: NodeExit) {
        self.running = None;
        let state = match exit {
            NodeExit::Stopped => State::Inactive { reason: None },
            NodeExit::Removed { reason } => {
                warn!(%reason, "this node was removed from the swarm; its state is deleted");
                match self.files.delete_all() {
                    Ok(()) => State::Inactive { reason: Some(reason) },
                    Err(error) => State::Failed(error.to_string()),
                }
            }
            NodeExit::Failed { error } => {
                error!(%error, "the node stopped");
                State::Failed(error)
            }
        };
        self.state.send_replace(state);
    }

    async fn stop_node(&mut self) {
        let Some(mut running) = self.running.take() else { return };
        running.task.stop();
        if tokio::time::timeout(STOP_TIME_MAX, running.task.ended()).await.is_err() {
            warn!("the node did not stop within {STOP_TIME_MAX:?}; it is abandoned");
        }
    }
}
