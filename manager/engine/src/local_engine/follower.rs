//! One pass: compares the engine with the daemon, and takes the next step.

use std::{
    mem,
    sync::{Arc, Once},
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::Value;
use skep_docker_client::{Engine, Info};
use skep_node::{
    daemon::{Daemon, State},
    engine::EngineJoinOptions,
    node::{Node, NodeFiles},
};
use skep_proto::skep::{GetStatusResponse, PairRequest};
use tracing::info;

use super::{
    EngineConfig, Problem, addresses,
    ipvs::IpvsCheck,
    join, pair,
    repair::{Repair, Restart},
    step::{self, Step},
    unit,
};
use crate::published_ports::Dockerd;

/// Timeout for an engine to leave: it first removes its tasks' containers.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The known state of the engine's membership in the daemon's current swarm.
#[derive(Default)]
struct Membership {
    /// The daemon's node ID.
    daemon_id: String,
    engine_id: Option<String>,
    /// Whether this process made the engine join, and has not paired it yet.
    is_new: bool,
    /// Whether the engine joined as paused only until it is paired.
    needs_activation: bool,
    is_paired: bool,
    /// The last pairing request, without its proof and `is_new`.
    request: PairRequest,
}

/// Makes the engine follow the daemon.
pub struct Follower {
    daemon: Daemon,
    config: EngineConfig,
    engine: Engine,
    membership: Membership,
    repair: Repair,
    dockerd: Option<Dockerd>,
    ipvs: IpvsCheck,
    opt_in_hint: Once,
}

impl Follower {
    pub fn new(daemon: Daemon, config: EngineConfig) -> Follower {
        let engine = Engine::new(&config.socket);
        Follower {
            daemon,
            config,
            engine,
            membership: Membership::default(),
            repair: Repair::default(),
            dockerd: None,
            ipvs: IpvsCheck::default(),
            opt_in_hint: Once::new(),
        }
    }

    /// Returns the engine's node ID, if the engine is in the daemon's swarm.
    pub fn node_id(&self) -> Option<String> {
        self.membership.engine_id.clone()
    }

    /// Whether the engine could not use IPVS in the last pass that has paired it.
    pub fn lacks_ipvs(&self) -> bool {
        self.ipvs.is_missing()
    }

    /// Reconciles the engine's swarm membership with the daemon's once. `may_restart` means that
    /// the operator allows a restart of the engine and its containers.
    pub async fn pass(
        &mut self,
        options: &Mutex<EngineJoinOptions>,
        may_restart: bool,
    ) -> Result<(), Problem> {
        // The token is for one join as a worker. An engine that the operator takes out of the swarm
        // later stays out.
        let is_token_spent = |node: Arc<Node>| {
            let is_current = node.identity().node_id.as_str() == self.membership.daemon_id;
            node.manager().is_some() || (is_current && self.membership.is_paired)
        };
        if self.node().is_some_and(is_token_spent) {
            options.lock().token = Default::default();
        }
        let is_in_swarm = matches!(self.daemon.state(), State::Active(_) | State::Clone { .. });
        if !is_in_swarm && self.membership.engine_id.is_none() {
            return Ok(());
        }
        let info = match engine_info(&self.engine).await {
            Err(_) if !self.follows() && self.membership.engine_id.is_none() => return Ok(()),
            info => info?,
        };
        let info = self.repaired(info, may_restart).await?;
        let status = self.daemon.status();
        if !status.node_id.is_empty() && status.node_id != self.membership.daemon_id {
            let daemon_id = status.node_id.clone();
            self.membership = Membership { daemon_id, ..Membership::default() };
        }
        let is_stored = self.node().is_some_and(|n| pair::is_stored(&n, &info.swarm.node_id));
        let member = self.membership.engine_id.as_deref();
        match step::next(&status, &info.swarm, member) {
            Step::Keep => Ok(()),
            Step::Remember => {
                self.membership.engine_id = Some(info.swarm.node_id);
                Ok(())
            }
            Step::Pair => self.pair(&info).await,
            // After a restore it knows only former managers.
            Step::Refuse if is_stored => self.pair(&info).await,
            Step::Join if self.follows() && info.live_restore_enabled => Err(Problem::LiveRestore),
            Step::Join if self.follows() => {
                let options = options.lock().clone();
                self.join(&status, options).await
            }
            Step::Join if self.config.follows => {
                self.membership = Membership::default();
                self.opt_in_hint.call_once(|| info!(
                    "the Docker Engine stays out of the swarm, as before the upgrade; to add it, set SKEP_ENGINE=unix://{}",
                    self.config.socket.display()
                ));
                Ok(())
            }
            Step::Leave if self.config.follows => {
                self.engine.within(LEAVE_TIMEOUT).post("/swarm/leave", &Value::Null).await?;
                info!("the Docker Engine of this machine left the swarm too");
                self.membership = Membership::default();
                Ok(())
            }
            Step::Wait if self.follows() => Err(Problem::Pending { error: info.swarm.error }),
            step => {
                self.membership = Membership::default();
                if step == Step::Refuse && self.follows() {
                    Err(Problem::OtherSwarm { socket: self.config.socket.clone() })
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Repairs the engine if it needs that, and returns what it says afterwards.
    async fn repaired(&mut self, mut info: Info, may_restart: bool) -> Result<Info, Problem> {
        let Some(node) = self.node() else { return Ok(info) };
        let restart = if may_restart {
            self.repair = Repair::default();
            Restart::Requested
        } else if self.follows() {
            Restart::WithoutContainers
        } else {
            Restart::Never
        };
        let address = self.daemon.config().address.get();
        let mut has_restarted = false;
        while self.repair.pass(&node, &address, &self.config.socket, &info, restart).await? {
            info = engine_info(&self.engine).await?;
            has_restarted = true;
        }
        if has_restarted && !info.swarm.is_active() {
            return Err(Problem::Pending { error: info.swarm.error });
        }
        Ok(info)
    }

    async fn join(
        &mut self,
        status: &GetStatusResponse,
        mut options: EngineJoinOptions,
    ) -> Result<(), Problem> {
        let Some(node) = self.node() else { return Ok(()) };
        // Until it is paired, a manager's engine would get the tasks of a worker.
        let needs_activation = node.manager().is_some() && options.pause_if_active();
        let daemon_id = status.node_id.clone();
        self.membership =
            Membership { daemon_id, is_new: true, needs_activation, ..Membership::default() };
        // A daemon on loopback is behind a proxy, which does not carry the engine's gossip.
        let own = Some(self.daemon.config().listen_ip()).filter(|ip| !ip.is_loopback());
        options.listen_ip = options.listen_ip.or(own);
        let joined = join::join(&self.engine, &node, status, options).await;
        // After a timeout it continues to join.
        let info = engine_info(&self.engine).await?;
        self.membership.engine_id = Some(info.swarm.node_id.clone()).filter(|id| !id.is_empty());
        joined?;
        info!(node = info.swarm.node_id, "the Docker Engine of this machine joined the swarm");
        self.pair(&info).await
    }

    async fn pair(&mut self, info: &Info) -> Result<(), Problem> {
        let Some(node) = self.node() else { return Ok(()) };
        let (membership, id) = (&mut self.membership, &info.swarm.node_id);
        membership.engine_id = Some(id.clone());
        let has_unlimited_logs = pair::has_unlimited_logs(info, &mut self.dockerd).await;
        self.ipvs.update(self.dockerd).await;
        let holder = pair::holder_for_tasks(&self.config, &self.daemon.config().state_dir).await;
        let mut request = PairRequest {
            engine_node_id: id.clone(),
            api_socket: pair::socket_for_tasks(&self.config).await.unwrap_or_default(),
            holder_folder: holder.unwrap_or_default(),
            has_unlimited_logs,
            lacks_ipvs: self.ipvs.is_missing(),
            data_path_ip: addresses::notable_data_path(info).await.unwrap_or_default(),
            routes: addresses::routes(info).await,
            ..Default::default()
        };
        let is_same_request = mem::replace(&mut membership.request, request.clone()) == request;
        request.is_new = membership.is_new;

        // A worker cannot read the store, so it relies on the leader's answer.
        membership.is_paired =
            pair::is_current(&node, &request).unwrap_or(membership.is_paired && is_same_request);
        let mut result = Ok(());
        // Only a manager needs a pair with an engine that is a manager itself: for a takeover.
        if !membership.is_paired && (node.manager().is_some() || !info.swarm.control_available) {
            if node.manager().is_none() {
                request.proof = pair::proof(info, &membership.daemon_id).await?.into();
            }
            let sent = pair::send(&node, request).await;
            result = sent.map_err(|status| Problem::of_pairing(&status, &self.config.socket));
            membership.is_paired = result.is_ok();
        }
        if matches!(result, Ok(()) | Err(Problem::StockLeader)) {
            membership.is_new = false;
            if membership.needs_activation {
                join::activate(&self.daemon, id).await?;
                membership.needs_activation = false;
            }
        }
        result
    }

    /// Whether the engine joins with the daemon. An upgrade turns on `--engine auto`,
    /// and that must not put tasks on a dedicated manager.
    fn follows(&self) -> bool {
        let files = NodeFiles::new(&self.daemon.config().state_dir);
        self.config.follows && (!self.config.is_auto || files.allows_auto_engine())
    }

    fn node(&self) -> Option<Arc<Node>> {
        match self.daemon.state() {
            State::Active(node) => Some(node),
            _ => None,
        }
    }
}

/// Asks the engine about itself, unless it was stopped.
pub async fn engine_info(engine: &Engine) -> Result<Info, Problem> {
    if unit::is_stopped(engine.socket()).await {
        return Err(Problem::Stopped);
    }
    Ok(engine.info().await?)
}

/// Whether the engine is a manager; `None` if it was stopped or does not answer.
pub async fn is_manager(engine: &Engine) -> Option<bool> {
    if unit::is_stopped(engine.socket()).await {
        return None;
    }
    // For `/info` the engine starts two programs. Since version 23, a ping has its role too.
    if engine.ping().await?.get("swarm").is_some_and(|state| state == "active/worker") {
        return Some(false);
    }
    Some(engine_info(engine).await.ok()?.swarm.control_available)
}

#[cfg(test)]
mod tests {

    use std::future::IntoFuture as _;

    use axum::{Json, Router, routing::get};
    use serde_json::json;
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn only_an_engine_whose_ping_says_worker_is_not_asked_for_its_info() {
        for (header, is_asked) in [
            (("swarm", "active/worker"), false),
            (("swarm", "active/manager"), true),
            (("api-version", "1.41"), true),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let engine = Engine::new(&folder.path().join("socket"));
            let info = async || Json(json!({ "Swarm": { "ControlAvailable": true } }));
            let router = Router::new()
                .route("/_ping", get(move || async move { ([header], "OK") }))
                .route("/info", get(info));
            let listener = UnixListener::bind(engine.socket()).unwrap();
            tokio::spawn(axum::serve(listener, router).into_future());
            assert_eq!(is_manager(&engine).await, Some(is_asked), "{header:?}");
        }
    }
}
