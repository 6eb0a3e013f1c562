//! The Docker Engine of this machine: it follows the daemon into its swarm and out of it, and is
//! paired with it.
//!
//! Nothing is stored here. Each pass (`follower`) compares what the two report, so it does not
//! matter which of them was restarted, started late or was reset. An engine in another swarm is
//! left alone. The leader's side is in `skep-membership`.

mod addresses;
mod follower;
mod ipvs;
mod join;
mod names;
mod pair;
mod problem;
mod repair;
mod stale_vxlan;
mod step;
#[cfg_attr(test, path = "fake_systemd.rs")]
pub(crate) mod systemd;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod unit;

use std::{
    collections::BTreeSet,
    fmt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use skep_docker_client::Engine;
use skep_firewall::changes::Changes;
use skep_node::{
    daemon::{Daemon, State},
    engine::{EngineAddresses, EngineJoinOptions, LocalEngine},
};
use skep_proto::skep::{ContainerAccess, GetStatusResponse};
use skep_work::Pace;
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use self::{follower::Follower, problem::Problem};
use crate::{
    containers, machine::Machine, plugins::EnginePlugins, published_ports::Dockerd, strays::Strays,
};

/// Interval for noticing that an engine was reset or joined another swarm.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Replaces `CHECK_INTERVAL` while the engine sends no events. Both a reset and a join cause
/// events, because the engine removes or creates networks.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Delay after the first failed pass. It doubles up to [`CHECK_INTERVAL`].
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Interval for noticing a leader that knows pairs. A takeover waits for that.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long `init`, `join` and `leave` wait for the engine to follow the daemon. After that, this
/// continues in the background.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(40);
/// How long `set-address` waits for the engine, which stops its containers and restarts for it.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);

/// Which engine the daemon pairs with, and how.
#[derive(Clone, Debug)]
pub struct EngineConfig {
    /// The engine's socket.
    pub socket: PathBuf,
    /// Whether the engine joins and leaves with the daemon. If not, it is paired only if it is in
    /// the swarm anyway.
    pub follows: bool,
    /// Whether `--engine auto` found it.
    pub is_auto: bool,
    /// The daemon's socket for Docker's API, which tasks get in place of the engine's.
    pub api_socket: Option<PathBuf>,
    /// The access that managers have to the containers of the engine's tasks.
    pub access: ContainerAccess,
}

/// Gives the daemon its engine, if it has one. The returned future keeps the two paired, and the
/// node linked to its managers, until `shutdown`.
pub fn start(
    config: Option<EngineConfig>,
    daemon: Daemon,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let engine = config.map(|config| Arc::new(PairedEngine::new(config)));
    if let Some(engine) = &engine {
        daemon.config().engine.set(engine.clone());
        daemon.config().engine.plugins.set(EnginePlugins(Engine::new(&engine.config.socket)));
    }
    Box::pin(async move {
        match engine {
            Some(engine) => {
                let (pace, socket) = (Pace::default(), Engine::new(&engine.config.socket));
                let strays = Arc::new(Strays::new(socket.clone(), engine.config.access));
                let calls =
                    containers::run(&daemon, &engine.config, &engine.machine, &strays, &pace);
                let both = async { tokio::join!(engine.run(&daemon, &pace), calls) };
                let cleanup = stale_vxlan::run(&pace, || engine.outcome.borrow().node_id.is_some());
                tokio::select! {
                    _ = shutdown.run_until_cancelled(both) => None,
                    () = cleanup => None,
                    () = strays.run(Path::new("/run")) => None,
                    () = crate::events::set_pace(&socket, &pace) => None,
                    () = crate::holders::keep_tunnel_records(&daemon.config().state_dir, &pace) => None,
                    () = crate::attached::run(&daemon, &socket, &pace) => None,
                }
            }
            None => shutdown.run_until_cancelled(pair::release_engine(&daemon)).await,
        };
    })
}

/// The result of the last pass.
#[derive(Clone, Debug, Default)]
struct Outcome {
    /// The number of requests for a pass that had been made when it began.
    requests: u64,
    /// The engine's node ID, if it is in the daemon's swarm.
    node_id: Option<String>,
    problem: Option<String>,
    lacks_ipvs: bool,
}

/// Keeps one engine paired.
struct PairedEngine {
    config: EngineConfig,
    machine: Arc<Machine>,
    options: Mutex<EngineJoinOptions>,
    /// Counts the requests for a pass.
    requests: watch::Sender<u64>,
    /// Whether the next pass may restart the engine although it has containers.
    may_restart: AtomicBool,
    outcome: watch::Sender<Outcome>,
}

impl PairedEngine {
    fn new(config: EngineConfig) -> PairedEngine {
        let (options, requests, may_restart, outcome) = Default::default();
        PairedEngine {
            config,
            machine: Arc::new(Machine::new()),
            options,
            requests,
            may_restart,
            outcome,
        }
    }

    /// Requests a pass, and waits for its end.
    async fn request_pass(&self, limit: Duration) {
        self.requests.send_modify(|requests| *requests += 1);
        let wanted = *self.requests.borrow();
        let mut outcome = self.outcome.subscribe();
        let done = outcome.wait_for(|outcome| outcome.requests >= wanted);
        if timeout(limit, done).await.is_err() {
            self.outcome
                .send_modify(|outcome| outcome.problem = Some(Problem::TimedOut.to_string()));
        }
    }

    /// Makes the engine follow the daemon. Returns when the daemon has ended; safe to drop.
    async fn run(&self, daemon: &Daemon, pace: &Pace) {
        let mut follower = Follower::new(daemon.clone(), self.config.clone());
        let (mut state, mut requested) = (daemon.watch_state(), self.requests.subscribe());
        let mut address = daemon.config().address.watch();
        let mut retry_delay = RETRY_DELAY;
        let routes = Changes::of_routes().ok();
        loop {
            state.mark_unchanged();
            address.mark_unchanged();
            let requests = *requested.borrow_and_update();
            let may_restart = self.may_restart.swap(false, Ordering::SeqCst);
            let result = follower.pass(&self.options, may_restart).await;

            // Back off after failures.
            let (delay, next) = match &result {
                Ok(()) => (CHECK_INTERVAL, RETRY_DELAY),
                Err(Problem::StockLeader) => (LEADER_CHECK_INTERVAL, RETRY_DELAY),
                Err(_) => (retry_delay, CHECK_INTERVAL.min(retry_delay * 2)),
            };
            retry_delay = next;
            let idle_delay = if result.is_ok() { IDLE_CHECK_INTERVAL } else { delay };

            // Publish the outcome. A problem matters only while the daemon is in a swarm, or while
            // the engine has yet to follow it out of one.
            let problem = result.err().and_then(|problem| match daemon.state() {
                State::Active(_) => Some(problem.to_string()),
                State::Inactive { reason: None } if self.config.follows => {
                    let socket = self.config.socket.clone();
                    Some(Problem::NotLeft { socket, cause: Box::new(problem) }.to_string())
                }
                _ => None,
            });
            if problem.is_some() && problem != self.problem() {
                warn!(problem, "the Docker Engine of this machine is not paired");
            }
            let (node_id, lacks_ipvs) = (follower.node_id(), follower.lacks_ipvs());
            self.outcome.send_replace(Outcome { requests, node_id, problem, lacks_ipvs });

            tokio::select! {
                () = pace.wait(delay, idle_delay) => {}
                () = addresses::routes_changed(routes.as_ref()) => {}
                _ = requested.changed() => {}
                _ = address.changed() => {}
                changed = state.changed() => if changed.is_err() {
                    return;
                }
            }
        }
    }
}

impl fmt::Debug for PairedEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config.fmt(f)
    }
}

#[async_trait]
impl LocalEngine for PairedEngine {
    async fn rules_out_init(&self) -> bool {
        let EngineConfig { socket, follows, is_auto, .. } = &self.config;
        *follows
            && *is_auto
            && follower::engine_info(&Engine::new(socket))
                .await
                .is_ok_and(|info| !info.swarm.is_inactive())
    }

    async fn addresses(&self) -> Option<EngineAddresses> {
        let info = follower::engine_info(&Engine::new(&self.config.socket)).await.ok()?;
        addresses::read(&info).await
    }

    async fn default_advertise_addr(&self) -> Option<String> {
        let read = || Dockerd::find()?.default_advertise_addr();
        let addr = skep_host::spawn_blocking(read).await.ok()??;
        // An engine that is in a swarm has its address already, as in a takeover.
        let info = follower::engine_info(&Engine::new(&self.config.socket)).await.ok()?;
        info.swarm.is_inactive().then_some(addr)
    }

    async fn named_tasks(&self, network_id: &str) -> Option<BTreeSet<String>> {
        names::named_tasks(&Engine::new(&self.config.socket), network_id).await
    }

    async fn is_manager(&self) -> Option<bool> {
        follower::is_manager(&Engine::new(&self.config.socket)).await
    }

    fn set_options(&self, options: EngineJoinOptions) {
        *self.options.lock() = options;
    }

    async fn follow(&self) {
        self.request_pass(FOLLOW_TIMEOUT).await;
    }

    async fn follow_addresses(&self) {
        self.may_restart.store(true, Ordering::SeqCst);
        self.request_pass(RESTART_TIMEOUT).await;
    }

    async fn begin_stop(&self) -> u64 {
        self.machine.begin_stop().await
    }

    fn problem(&self) -> Option<String> {
        self.outcome.borrow().problem.clone()
    }

    fn describe(&self, status: &mut GetStatusResponse) {
        status.engine_socket = self.config.socket.display().to_string();
        let Outcome { node_id, problem, lacks_ipvs, .. } = self.outcome.borrow().clone();
        status.engine_problem = problem.unwrap_or_default();
        if let Some(node_id) = node_id.filter(|_| !status.node_id.is_empty()) {
            status.engine_node_id = node_id;
            status.engine_lacks_ipvs = lacks_ipvs;
        }
    }
}
