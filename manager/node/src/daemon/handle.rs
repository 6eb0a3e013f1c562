//! The handle on a daemon: passes requests to the actor, and lets the paired engine follow them.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use skep_backups::state::{LocalManager, ScheduleStatus};
use skep_ca::{Clock, UnlockKey};
use skep_proto::swarmkit::node_spec;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    DaemonError, ListenAddr, State,
    actor::Actor,
    request::{InitOptions, JoinOptions, Reply, Request, RestoreRequest, SetAddressOptions},
};
use crate::{
    config::{Address, Config, advertised, names_interface},
    engine::{EngineAddresses, EngineJoinOptions, LocalEngine},
    node::{Node, NodeError},
};

/// Maximum number of queued requests; they are processed one at a time.
const REQUESTS_MAX: usize = 16;
/// How long a node may take to reach the swarm after a change of address. It includes an election
/// with SwarmKit's timing.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(40);

/// A handle on a running daemon; clones share it.
#[derive(Clone)]
pub struct Daemon {
    requests: mpsc::Sender<Request>,
    state: watch::Receiver<State>,
    config: Arc<Config>,
}

impl Daemon {
    /// Locks the state folder and starts the actor, which first resumes the node in that folder.
    /// The returned future must be polled. It ends when `shutdown` is triggered and the node has
    /// stopped.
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
        let actor = Actor::new(Arc::clone(&config), clock, state_tx)?;

        Ok((Daemon { requests, state, config }, Box::pin(actor.run(inbox, shutdown))))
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

    /// The state of scheduled backups.
    pub fn schedule_status(&self) -> &ScheduleStatus {
        &self.config.backups
    }

    /// Returns what scheduled backups need from the running manager, if there is one.
    pub fn manager_for_backups(&self) -> Option<LocalManager> {
        let State::Active(node) = self.state() else { return None };
        let manager = node.manager()?;
        let cluster_id = node.identity().cluster_id.to_string();
        Some(LocalManager { source: manager.backups().clone(), cluster_id, leads: manager.leads() })
    }

    /// The Docker Engine of this machine.
    pub fn engine(&self) -> Option<&dyn LocalEngine> {
        self.config.engine.get()
    }

    /// Creates a cluster. Continues if the future is dropped.
    pub async fn init(&self, mut options: InitOptions) -> Result<Arc<Node>, DaemonError> {
        if let (Some(engine), State::Inactive { .. }) = (self.engine(), self.state())
            && engine.rules_out_init().await
        {
            return Err(DaemonError::EngineInSwarm);
        }
        options.listen.check(&self.config)?;
        if let Some((addr, is_interface)) = self.engine_default_addr(&options.advertise).await? {
            (options.advertise, options.advertises_interface) = (Some(addr), is_interface);
        }
        let for_engine = EngineJoinOptions {
            listen_ip: options.listen.ip,
            data_path_addr: options.data_path_addr.clone(),
            ..EngineJoinOptions::default()
        };
        options.cluster.data_path_ip = for_engine.data_path_ip();
        if options.force_new_cluster
            && let Some(member) = self.engine_addresses().await
        {
            member.check(&for_engine)?;
        }
        self.prepare_engine(&mut options.availability, for_engine)?;
        self.ask_with_engine(|reply| Request::Init(Box::new(options), reply)).await
    }

    /// Joins a cluster. Continues if the future is dropped.
    pub async fn join(&self, mut options: JoinOptions) -> Result<Arc<Node>, DaemonError> {
        options.listen.check(&self.config)?;
        if let Some((addr, _)) = self.engine_default_addr(&options.advertise).await? {
            options.advertise = Some(addr);
        }
        let for_engine = EngineJoinOptions {
            availability: options.availability.unwrap_or_default(),
            listen_ip: options.listen.ip,
            advertise_ip: options.advertise.as_ref().and_then(|addr| addr.host.parse().ok()),
            data_path_addr: options.data_path_addr.clone(),
            token: options.token.trim().to_owned().into(),
        };
        if matches!(self.state(), State::Inactive { .. })
            && let Some(member) = self.engine_addresses().await
        {
            member.check(&for_engine)?;
            // A takeover opens no port where the engine had none.
            options.listen.ip = options.listen.ip.or(member.listen_ip);
        }
        self.prepare_engine(&mut options.availability, for_engine)?;
        self.ask_with_engine(|reply| Request::Join(Box::new(options), reply)).await
    }

    /// Restores a cluster from a backup. Continues if the future is dropped.
    pub async fn restore(&self, mut request: RestoreRequest) -> Result<Arc<Node>, DaemonError> {
        if let Some((addr, _)) = self.engine_default_addr(&request.advertise).await? {
            request.advertise = Some(addr);
        }
        self.prepare_engine(&mut request.availability, EngineJoinOptions::default())?;
        // The saved listen address was lost with the state folder, but the engine has it.
        let ip = self.engine_addresses().await.and_then(|member| member.listen_ip);
        let listen = ListenAddr { ip, port: None };
        self.ask(|reply| Request::Restore(Box::new(request), listen, reply)).await
    }

    /// Changes the addresses of the node, and then those of its engine, which restarts for that.
    pub async fn set_address(&self, options: SetAddressOptions) -> Result<(), DaemonError> {
        let engine_ip = self.engine_addresses().await.and_then(|engine| engine.advertise_ip);
        let node = self.ask(|reply| Request::SetAddress { options, engine_ip, reply }).await?;

        // The leader may only now find out that this machine is a clone.
        let mut states = self.watch_state();
        let becomes_clone = states.wait_for(|state| matches!(state, State::Clone { .. })).map(drop);
        let is_connected = tokio::select! {
            is_connected = node.wait_until_connected(RECONNECT_TIMEOUT) => is_connected,
            () = becomes_clone => false,
        };
        if !is_connected {
            self.state().refuse_clone()?;
            return Err(DaemonError::Node(NodeError::TimedOut {
                what: "a connection to the swarm",
                seconds: RECONNECT_TIMEOUT.as_secs(),
                hint: "the addresses are saved. Check that the managers run, and can be reached at \
                       the addresses that they advertise. Then repeat the command",
            }));
        }
        let Some(engine) = self.engine() else { return Ok(()) };
        engine.follow_addresses().await;
        engine.problem().map_or(Ok(()), |problem| Err(DaemonError::EngineNotMoved(problem)))
    }

    /// Leaves the cluster and deletes the node's state.
    pub async fn leave(&self, force: bool) -> Result<(), DaemonError> {
        // Only an engine that was seen in this swarm leaves with the daemon.
        self.wait_for_engine().await;
        self.ask_with_engine(|reply| Request::Leave { force, reply }).await
    }

    /// Returns the address that the engine is configured to advertise, and whether it names an
    /// interface. As in Docker, it applies only to a new node that is given no address.
    async fn engine_default_addr(
        &self,
        given: &Option<Address>,
    ) -> Result<Option<(Address, bool)>, DaemonError> {
        let (Some(engine), State::Inactive { .. }) = (self.engine(), self.state()) else {
            return Ok(None);
        };
        if given.is_some() || self.config.advertise.is_some() {
            return Ok(None);
        }
        let Some(text) = engine.default_advertise_addr().await else { return Ok(None) };
        // The engine accepts no host names, so a name here is an interface that is missing.
        match advertised(&text) {
            Ok(addr) if addr.host.parse::<IpAddr>().is_ok() => {
                Ok(Some((addr, names_interface(&text))))
            }
            _ => Err(DaemonError::InvalidArgument(format!(
                "the Docker Engine has the option swarm-default-advertise-addr {text:?}, which is \
                 neither an IP address nor an interface with one address; give --advertise-addr"
            ))),
        }
    }

    /// Passes the join options to the engine, if there is one. Moves the availability into them,
    /// because it is the engine's node that gets the tasks.
    fn prepare_engine(
        &self,
        availability: &mut Option<node_spec::Availability>,
        mut options: EngineJoinOptions,
    ) -> Result<(), DaemonError> {
        if let (Some(engine), State::Inactive { .. }) = (self.engine(), self.state()) {
            options.availability = availability.take().unwrap_or_default();
            options.check()?;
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

    async fn engine_addresses(&self) -> Option<EngineAddresses> {
        self.engine()?.addresses().await
    }

    async fn wait_for_engine(&self) {
        if let Some(engine) = self.engine() {
            engine.follow().await;
        }
    }

    /// Unlocks a locked daemon.
    pub async fn unlock(&self, key: UnlockKey) -> Result<(), DaemonError> {
        self.ask(|reply| Request::Unlock(key, reply)).await
    }

    async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Result<T, DaemonError> {
        let (reply, answer) = oneshot::channel();
        self.requests.try_send(request(reply)).map_err(|_| DaemonError::Unavailable)?;
        answer.await.map_err(|_| DaemonError::Unavailable)?
    }
}
