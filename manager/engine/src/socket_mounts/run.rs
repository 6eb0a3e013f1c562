//! The loop: a pass over the containers when one starts, the daemon changes or a report is
//! requested, and periodically.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use skep_ca::Role;
use skep_docker_client::{Engine, SwarmInfo};
use skep_host::spawn_blocking;
use skep_node::daemon::{Daemon, State};
use skep_proto::{
    skep::SocketMount,
    swarmkit::{Node, Task},
};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{
    connections::{self, Polling},
    reconcile::{Reconciliation, mounts_socket},
    side::SwarmApi,
    sockets::Sockets,
};
use crate::{
    events::{self, Seen},
    local_engine::unit,
};

/// The interval between passes doubles from the first value to the second. It starts again when the
/// daemon or the engine changes, because the other one follows within seconds and without an event.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
/// The maximum interval between passes. It is longer than the minute between the reports for
/// notifications, each of which makes a pass.
const INTERVAL_MAX: Duration = Duration::from_secs(90);
/// The longest interval while no container mounts a socket. Only a start can change that.
const UNUSED_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// The delay before a pass, which limits their rate while many containers start.
const PASS_DELAY: Duration = Duration::from_millis(100);
/// Delay before subscribing to the engine's events again.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// The timeout of the pass at shutdown, so that an unresponsive engine does not delay the shutdown
/// for long.
const LAST_PASS_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps the right socket in the engine's containers until `shutdown`.
pub async fn run(sockets: Sockets, daemon: Daemon, shutdown: CancellationToken) {
    let engine = Engine::new(&sockets.engine);
    let (started, changed) = (Notify::new(), Notify::new());
    let mut passes = Passes {
        sockets,
        engine: engine.clone(),
        daemon: daemon.clone(),
        watched: HashMap::new(),
        watchers: JoinSet::new(),
    };
    tokio::select! {
        () = passes.run(&started, &changed) => {}
        () = follow_engine(&engine, &started, &changed) => {}
        () = follow_daemon(&daemon, &changed) => {}
        () = shutdown.cancelled() => {}
    }
    // The daemon may be uninstalled right after it has left the swarm.
    if matches!(daemon.state(), State::Inactive { .. }) {
        let _ = timeout(LAST_PASS_TIMEOUT, passes.pass(false)).await;
    }
}

async fn follow_engine(engine: &Engine, started: &Notify, changed: &Notify) {
    let report = |seen| match seen {
        Seen::Connected => changed.notify_one(),
        Seen::Events => started.notify_one(),
        Seen::Disconnected => {}
    };
    events::follow(engine, json!({ "event": ["start"] }), RECONNECT_DELAY, report).await;
}

async fn follow_daemon(daemon: &Daemon, changed: &Notify) {
    let mut states = daemon.watch_state();
    loop {
        let state = states.borrow_and_update().clone();
        // A new role comes with a new certificate.
        let renewed = async {
            match &state {
                State::Active(node) => node.security().changed().await,
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            () = renewed => {}
            result = states.changed() => if result.is_err() {
                return;
            }
        }
        changed.notify_one();
    }
}

struct Passes {
    sockets: Sockets,
    engine: Engine,
    daemon: Daemon,
    /// Container and process IDs whose connections to the engine have a watcher.
    watched: HashMap<(String, u32), Polling>,
    watchers: JoinSet<()>,
}

impl Passes {
    async fn run(&mut self, started: &Notify, changed: &Notify) {
        let reports = self.daemon.config().engine.socket_mounts.clone();
        let mut requested = reports.requests();
        let mut interval = INTERVAL_MIN;
        loop {
            let request = *requested.borrow_and_update();
            let probe = !reports.is_answered(request);
            let mounts = self.pass(probe).await;
            let mounts = mounts.inspect_err(|error| debug!(%error, "cannot list socket mounts"));
            let is_unused = mounts.as_ref().is_ok_and(Vec::is_empty);
            interval = interval.min(if is_unused { UNUSED_INTERVAL_MAX } else { INTERVAL_MAX });
            reports.publish(request, mounts.unwrap_or_default());
            reports.set_switched(!self.watched.is_empty());
            sleep(PASS_DELAY).await;
            tokio::select! {
                () = sleep(interval) => interval *= 2,
                () = changed.notified() => interval = INTERVAL_MIN,
                () = started.notified() => {}
                _ = requested.changed() => {}
            }
        }
    }

    async fn pass(&mut self, probe: bool) -> anyhow::Result<Vec<SocketMount>> {
        anyhow::ensure!(!unit::is_stopped(self.engine.socket()).await, "the engine is stopped");
        let mut containers = self.engine.running_containers(&Value::Null).await?;
        containers.retain(|container| mounts_socket(container, &self.sockets));
        if containers.is_empty() {
            return Ok(Vec::new());
        }
        let engine_node = self.engine.info().await?.swarm;
        let api = swarm_api(&self.daemon.state(), &engine_node);
        let (mut mounts, mut switched) = (Vec::new(), HashSet::new());
        for container in containers.into_iter().map(Arc::new) {
            let Some(pid) = self.engine.container(&container.id).await.ok().and_then(|it| it.pid())
            else {
                continue;
            };
            let (shared, sockets) = (container.clone(), self.sockets.clone());
            let is_limited =
                is_limited(&self.daemon.state(), container.task_id().unwrap_or_default());
            let reconcile = move || {
                Reconciliation {
                    container: &shared,
                    pid,
                    sockets: &sockets,
                    api,
                    is_limited,
                    probe,
                }
                .run()
            };
            let mut mount = spawn_blocking(reconcile).await?;
            // A container that has just exited is no obstacle.
            if !mount.obstacle.is_empty()
                && self.engine.container(&container.id).await.ok().and_then(|it| it.pid())
                    != Some(pid)
            {
                continue;
            }
            if api == SwarmApi::Skep && mount.is_current {
                let key = (container.id.clone(), pid);
                // A takeover waits for this before it demotes the engine.
                mount.is_current = !(engine_node.control_available
                    && self.watched.get(&key).is_some_and(Polling::is_draining));
                mount.has_old_connection = !engine_node.control_available
                    && self.watched.get(&key).is_some_and(Polling::has_connections);
                switched.insert(key);
            }
            mounts.push(mount);
        }
        self.watch_connections(switched);
        Ok(mounts)
    }

    /// Starts watchers for the containers that have got Skep's socket.
    fn watch_connections(&mut self, switched: HashSet<(String, u32)>) {
        if switched.is_empty() {
            self.watchers.abort_all();
        }
        while self.watchers.try_join_next().is_some() {}
        self.watched.retain(|key, _| switched.contains(key));
        for key in switched {
            self.watched.entry(key).or_insert_with_key(|(id, _)| {
                let polling = Polling::default();
                self.watchers.spawn(connections::drain(
                    self.engine.clone(),
                    id.clone(),
                    polling.clone(),
                ));
                polling
            });
        }
    }
}

fn is_limited(daemon: &State, task_id: &str) -> bool {
    let State::Active(node) = daemon else { return false };
    let task = node.manager().and_then(|manager| manager.view().get_text::<Task>(task_id).cloned());
    task.is_some_and(|task| {
        skep_objects::service::api_role::is_limited(task.service_annotations.as_ref())
    })
}

fn swarm_api(daemon: &State, engine: &SwarmInfo) -> SwarmApi {
    match daemon {
        _ if engine.local_node_state == "inactive" => SwarmApi::Neither,
        State::Pending | State::Locked | State::Clone { .. } | State::Failed(_) => {
            SwarmApi::Unknown
        }
        State::Active(node) if node.identity().role == Role::Manager => {
            let view = node.manager().map(|manager| manager.view());
            if view.is_some_and(|view| view.get_text::<Node>(&engine.node_id).is_some()) {
                SwarmApi::Skep
            } else {
                SwarmApi::Unknown
            }
        }
        State::Active(_) | State::Inactive { .. } if engine.control_available => SwarmApi::Engine,
        State::Active(_) | State::Inactive { .. } => SwarmApi::Neither,
    }
}
