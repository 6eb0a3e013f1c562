//! The actor: processes the operator's requests, and notices when the node stops by itself.

mod address;

use std::{future::pending, sync::Arc, time::Duration};

use skep_ca::{Clock, UnlockKey};
use skep_proto::swarmkit::node_spec;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};

use self::address::AddressTimer;
use super::{
    DaemonError, ListenAddr, State,
    request::{InitOptions, JoinOptions, Request, RestoreRequest},
    reserve::{Reserve, is_disk_full},
};
use crate::{
    address::Origin,
    config::{Address, Config},
    node::{
        FolderLock, JoinPlan, Node, NodeError, NodeExit, NodeFiles, NodeTask, StartMode,
        is_specific,
    },
};

/// How long a node may take to stop, hand-over of leadership included.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval at which a node that a full disk or a wrong date has stopped is started again.
const REOPEN_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which the reserve of disk space is refilled.
const RESERVE_INTERVAL: Duration = Duration::from_secs(60);

/// The settings for restarting a node that was stopped by a full disk or a wrong date.
#[derive(Clone)]
struct Waiting {
    /// The key of a manager that was unlocked, so that the operator need not unlock it again.
    unlock_key: Option<UnlockKey>,
    /// Whether the failed start was to drop the other members.
    force_new_cluster: bool,
}

struct Running {
    node: Arc<Node>,
    task: NodeTask,
}

pub(super) struct Actor {
    config: Arc<Config>,
    files: NodeFiles,
    clock: Clock,
    state: watch::Sender<State>,
    running: Option<Running>,
    reserve: Reserve,
    waiting: Option<Waiting>,
    address_timer: AddressTimer,
    /// Keeps other daemons off the state folder.
    _lock: FolderLock,
}

impl Actor {
    /// Locks the state folder.
    pub fn new(
        config: Arc<Config>,
        clock: Clock,
        state: watch::Sender<State>,
    ) -> Result<Actor, NodeError> {
        let files = NodeFiles::new(&config.state_dir);
        let lock = files.claim()?;
        let reserve = Reserve::new(&config.state_dir);
        Ok(Actor {
            config,
            files,
            clock,
            state,
            running: None,
            reserve,
            waiting: None,
            address_timer: AddressTimer::new(),
            _lock: lock,
        })
    }

    pub async fn run(mut self, mut inbox: mpsc::Receiver<Request>, shutdown: CancellationToken) {
        // Check the address first: the start waits while the listen address is missing, and the
        // status has to say why.
        self.check_address().await;
        tokio::select! {
            () = self.resume() => {}
            () = shutdown.cancelled() => {}
        }
        // Checks of the address must not postpone the other timer.
        let mut kept_deadline = None;
        loop {
            let deadline = kept_deadline.take().unwrap_or_else(|| {
                self.fill_reserve();
                let pause = if self.waiting.is_some() { REOPEN_INTERVAL } else { RESERVE_INTERVAL };
                Instant::now() + pause
            });
            let ended = async {
                match &mut self.running {
                    Some(running) => running.task.ended().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => break,
                exit = ended => tokio::select! {
                    () = self.node_ended(exit) => {}
                    () = shutdown.cancelled() => break,
                },
                () = sleep_until(self.address_timer.next_check) => tokio::select! {
                    () = self.follow_address() => kept_deadline = Some(deadline),
                    () = shutdown.cancelled() => break,
                },
                () = sleep_until(deadline) => tokio::select! {
                    () = self.reopen() => {}
                    () = shutdown.cancelled() => break,
                },
                request = inbox.recv() => match request {
                    // A request that hangs (a join of an address that does not answer) must not
                    // keep the daemon up.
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
            Ok(true) => self.open(None, self.config.force_new_cluster).await,
            Err(error) => Err(error.into()),
        };
        let state = opened.unwrap_or_else(|error| {
            error!(%error, "cannot load the state folder");
            self.failed_to_open(&error, None, self.config.force_new_cluster)
        });
        info!(state = state.name(), "daemon is up");
        self.state.send_replace(state);
    }

    /// Returns the state after an error. If the disk is full, also schedules a restart.
    fn failed(
        &mut self,
        error: String,
        unlock_key: Option<UnlockKey>,
        force_new_cluster: bool,
    ) -> State {
        self.waiting = is_disk_full(&error).then_some(Waiting { unlock_key, force_new_cluster });
        State::Failed(error)
    }

    /// Returns the state after a failed start. If the disk is full or the date is wrong, also
    /// schedules a restart.
    fn failed_to_open(
        &mut self,
        error: &DaemonError,
        unlock_key: Option<UnlockKey>,
        force_new_cluster: bool,
    ) -> State {
        if matches!(error, DaemonError::Node(NodeError::RootNotValidNow(_))) {
            self.waiting = Some(Waiting { unlock_key, force_new_cluster });
            return State::Failed(error.to_string());
        }
        self.failed(error.to_string(), unlock_key, force_new_cluster)
    }

    /// Restarts a node that was stopped by a full disk or a wrong date. As after a restart of the
    /// daemon, the log is read and rewritten, so nothing depends on a write or a sync that has
    /// failed.
    async fn reopen(&mut self) {
        let Some(Waiting { unlock_key, force_new_cluster }) = self.waiting.clone() else {
            return;
        };
        let state = loop {
            match self.open(unlock_key.clone(), force_new_cluster).await {
                Ok(state) => {
                    info!("the node continues after a full disk or a wrong date");
                    self.waiting = None;
                    break state;
                }
                Err(error) if is_disk_full(&error.to_string()) && self.reserve.release_part() => {
                    warn!("the disk is full; using a part of the reserved space");
                }
                Err(error) => break State::Failed(error.to_string()),
            }
        };
        self.state.send_replace(state);
    }

    fn fill_reserve(&mut self) {
        let is_manager = |running: &Running| running.node.identity().role == skep_ca::Role::Manager;
        if self.config.reserves_disk_space
            && self.running.as_ref().is_some_and(is_manager)
            && let Err(error) = self.reserve.fill()
        {
            debug!(%error, "cannot reserve disk space");
        }
    }

    /// Starts the node in the state folder; it may be locked.
    async fn open(
        &mut self,
        key: Option<UnlockKey>,
        force_new_cluster: bool,
    ) -> Result<State, DaemonError> {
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
        let mode = StartMode::Resume { unlock_key: key, force_new_cluster };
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
        self.waiting = None;
        self.address_timer = AddressTimer::new();
        self.running = Some(Running { node: Arc::clone(&node), task });
        match node.original().map(str::to_owned) {
            Some(original) => State::Clone { node, original },
            None => State::Active(node),
        }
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
            Request::Restore(request, listen, reply) => {
                let result = self.restore(*request, listen).await;
                let _ = reply.send(result);
            }
            Request::SetAddress { options, engine_ip, reply } => {
                let result = self.set_address(options, engine_ip).await;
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

    /// Checks that the daemon may create or join a cluster.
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
            State::Active(_) | State::Clone { .. } => Err(DaemonError::AlreadyInSwarm),
            State::Locked => Err(DaemonError::Locked),
            State::Pending => Err(DaemonError::Unavailable),
            State::Failed(text) => Err(DaemonError::InvalidArgument(format!(
                "this node has a state folder that cannot be loaded ({text}). \
                 `skep swarm leave --force` deletes it."
            ))),
        }
    }

    async fn init(&mut self, options: InitOptions) -> Result<Arc<Node>, DaemonError> {
        if options.force_new_cluster {
            let config = self.of_only_manager(options.advertise, None)?;
            return self.force_new_cluster(&config, options.listen).await;
        }
        self.check_outside()?;
        options.cluster.check()?;
        let config = self.of_only_manager(options.advertise, options.availability)?;
        self.save_listen(options.listen)?;
        let named = if options.advertises_interface { Origin::Interface } else { Origin::Fixed };
        self.enter(&config, StartMode::NewCluster(options.cluster), named).await
    }

    async fn restore(
        &mut self,
        request: RestoreRequest,
        listen: ListenAddr,
    ) -> Result<Arc<Node>, DaemonError> {
        self.check_outside()?;
        let config = self.of_only_manager(request.advertise, request.availability)?;
        self.save_listen(listen)?;
        self.enter(&config, StartMode::Restore(Box::new(request.plan)), Origin::Fixed).await
    }

    async fn join(&mut self, options: JoinOptions) -> Result<Arc<Node>, DaemonError> {
        self.check_outside()?;
        let config = self.with_overrides(options.advertise, options.availability);
        let plan = JoinPlan::new(options.remotes, &options.token)?;
        self.save_listen(options.listen)?;
        self.enter(&config, StartMode::Join(plan), Origin::Fixed).await
    }

    /// Saves the listen address in the state folder, from which every start of the node reads it.
    fn save_listen(&self, listen: ListenAddr) -> Result<(), NodeError> {
        listen.ip.map_or(Ok(()), |ip| self.files.write_listen_ip(ip))?;
        listen.port.map_or(Ok(()), |port| self.files.write_port(port))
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

    /// Returns the configuration for the only manager of a swarm. Refuses an unspecified advertised
    /// address, because there is no leader to correct it.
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

    /// Starts a new node. After a failure its files are deleted. `named` is the origin of the
    /// advertised address if `config` has one.
    async fn enter(
        &mut self,
        config: &Config,
        mode: StartMode,
        named: Origin,
    ) -> Result<Arc<Node>, DaemonError> {
        self.files.allow_auto_engine()?;
        self.state.send_replace(State::Pending);
        match Node::start(config, self.files.clone(), self.clock.clone(), mode).await {
            Ok((node, task)) => {
                self.record_first_address(&node, config, named);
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

    async fn force_new_cluster(
        &mut self,
        config: &Config,
        listen: ListenAddr,
    ) -> Result<Arc<Node>, DaemonError> {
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
        if listen.port.is_some_and(|port| Some(port) != self.files.read_port()) {
            let text = "--force-new-cluster keeps the port, which the nodes dial; change it \
                        afterwards with --listen of skepd";
            return Err(DaemonError::InvalidArgument(text.to_owned()));
        }

        self.save_listen(listen)?;
        self.state.send_replace(State::Pending);
        // A running manager is unlocked, and must stay so across the restart.
        let unlock_key = self.running.as_ref().and_then(|running| running.node.unlock_key());
        self.stop_node().await;
        let mode = StartMode::Resume { unlock_key: unlock_key.clone(), force_new_cluster: true };
        match Node::start(config, self.files.clone(), self.clock.clone(), mode).await {
            Ok((node, task)) => {
                let state = self.active(Arc::clone(&node), task);
                self.state.send_replace(state);
                Ok(node)
            }
            Err(error) => {
                let state = self.failed(error.to_string(), unlock_key, true);
                self.state.send_replace(state);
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

        let is_clone = self.files.read_original().is_some();
        self.stop_node().await;
        self.waiting = None;
        self.files.delete_all()?;
        if force || is_clone {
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
            State::Active(_) | State::Clone { .. } | State::Pending | State::Failed(_) => {
                return Err(DaemonError::NotLocked);
            }
        }
        match self.open(Some(key.clone()), self.config.force_new_cluster).await {
            Ok(state) => {
                info!("unlocked");
                self.state.send_replace(state);
                Ok(())
            }
            Err(DaemonError::InvalidUnlockKey) => Err(DaemonError::InvalidUnlockKey),
            Err(error) => {
                let state = self.failed_to_open(&error, Some(key), self.config.force_new_cluster);
                self.state.send_replace(state);
                Err(error)
            }
        }
    }

    async fn node_ended(&mut self, exit: NodeExit) {
        let unlock_key = self.running.take().and_then(|running| running.node.unlock_key());
        let state = match exit {
            NodeExit::Stopped => State::Inactive { reason: None },
            NodeExit::Restart => {
                self.state.send_replace(State::Pending);
                let opened = self.open(unlock_key.clone(), false).await;
                opened.unwrap_or_else(|error| self.failed_to_open(&error, unlock_key, false))
            }
            NodeExit::Removed { reason } => {
                warn!(%reason, "this node was removed from the swarm; its state is deleted");
                match self.files.delete_all() {
                    Ok(()) => State::Inactive { reason: Some(reason) },
                    Err(error) => State::Failed(error.to_string()),
                }
            }
            NodeExit::Failed { error } => {
                error!(%error, "the node stopped");
                self.failed(error, unlock_key, false)
            }
        };
        // Free some reserved space before the restart. Otherwise a node that can start on the full
        // disk would stop again at once.
        if self.waiting.is_some() && self.reserve.release_part() {
            warn!("the disk is full; using a part of the reserved space");
            self.state.send_replace(State::Pending);
            self.reopen().await;
        } else {
            self.state.send_replace(state);
        }
    }

    async fn stop_node(&mut self) {
        let Some(mut running) = self.running.take() else { return };
        running.task.stop();
        if tokio::time::timeout(STOP_TIMEOUT, running.task.ended()).await.is_err() {
            warn!("the node did not stop within {STOP_TIMEOUT:?}; it is abandoned");
        }
    }
}
