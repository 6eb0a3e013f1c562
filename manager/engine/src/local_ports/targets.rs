//! Finds the addresses at which this machine reaches the tasks of a service: those on the engine's
//! gateway bridge. A task then never sees its own loopback address, which databases trust.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::Ipv4Addr,
    time::Duration,
};

use futures::{StreamExt as _, stream::BoxStream};
use serde_json::{Value, json};
use skep_engine_api::server::engine::{Engine, get};
use skep_firewall::local_ports::{Link, Target, is_running};
use skep_host::spawn_blocking;
use skep_proto::skep::LocalPorts;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{local_engine::unit, pace, volumes::docker::encoded};

const SERVICE_LABEL: &str = "com.docker.swarm.service.id";
/// The engine's events after which the targets may differ.
const EVENTS: [&str; 4] = ["start", "die", "connect", "health_status"];
/// A burst of up to this many events causes one search.
const EVENTS_AT_ONCE: usize = 1_000;
/// The interval between searches without an event.
const SEARCH_INTERVAL: Duration = Duration::from_secs(300);
/// The delay after a search that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// A search takes milliseconds, and the rules are not checked meanwhile.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

type ByService = BTreeMap<String, Vec<Target>>;

/// The targets of all services, as the latest search has found them.
pub struct Found(watch::Receiver<ByService>);

impl Found {
    pub fn of(&self, service_id: &str) -> Targets {
        Targets { found: self.0.clone(), service_id: service_id.to_owned() }
    }
}

/// The targets of one service.
#[derive(Clone)]
pub struct Targets {
    found: watch::Receiver<ByService>,
    service_id: String,
}

impl Targets {
    pub fn current(&self) -> Vec<Target> {
        let found = self.found.borrow().get(&self.service_id).cloned().unwrap_or_default();
        found.into_iter().filter(|target| is_running(target.pid)).collect()
    }

    /// Returns the addresses, beginning at a random one.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        let mut addresses = Vec::from_iter(self.current().iter().map(|target| target.address));
        let first = rand::random_range(0..addresses.len().max(1));
        addresses.rotate_left(first);
        addresses
    }
}

/// Follows the containers of the services that have ports.
pub struct Search {
    engine: Engine,
    services: BTreeSet<String>,
    found: watch::Sender<ByService>,
    events: Option<BoxStream<'static, ()>>,
    due_at: Instant,
}

impl Search {
    pub fn new(engine: Engine) -> Search {
        let found = watch::Sender::default();
        Search { engine, services: BTreeSet::new(), found, events: None, due_at: Instant::now() }
    }

    pub fn found(&self) -> Found {
        Found(self.found.subscribe())
    }

    /// Waits until the engine has had an event. Safe to drop.
    pub async fn changed(&mut self) {
        let Some(events) = &mut self.events else { return pending().await };
        if events.next().await.is_none() {
            self.events = None;
        }
        self.due_at = Instant::now();
    }

    /// Searches if that is due, and returns whether it has succeeded. While the engine does not
    /// answer, the containers that are known keep running.
    pub async fn update(&mut self, ports: &LocalPorts) -> bool {
        let services = BTreeSet::from_iter(ports.ports.iter().map(|port| port.service_id.clone()));
        let is_due = services != self.services || self.due_at <= Instant::now();
        self.services = services;
        if self.services.is_empty() {
            self.events = None;
        }
        if !is_due || self.services.is_empty() {
            return false;
        }
        let found = timeout(SEARCH_TIMEOUT, self.search()).await.ok().and_then(Result::ok);
        self.due_at = Instant::now() + if found.is_some() { SEARCH_INTERVAL } else { RETRY_DELAY };
        found.map(|found| self.found.send_replace(found)).is_some()
    }

    async fn search(&mut self) -> anyhow::Result<ByService> {
        // A request would start an engine that the operator has stopped.
        anyhow::ensure!(!unit::is_stopped(self.engine.socket()).await, "the engine is stopped");
        if self.events.is_none() {
            let events = pace::events(&self.engine, &EVENTS).await?;
            self.events = Some(events.ready_chunks(EVENTS_AT_ONCE).map(drop).boxed());
        }
        let filters = encoded(&json!({ "label": [SERVICE_LABEL] }).to_string());
        let listed = self.engine.ask(get(&format!("/containers/json?filters={filters}"))).await?;
        let bridge = self.engine.ask(get("/networks/docker_gwbridge")).await?;

        let mut found = ByService::new();
        for service_id in &self.services {
            let mut targets = Vec::new();
            for (id, address) in candidates(service_id, &listed, &bridge) {
                let container = self.engine.ask(get(&format!("/containers/{id}/json"))).await?;
                let pid = container["State"]["Pid"].as_u64().and_then(|it| u32::try_from(it).ok());
                let Some(pid) = pid.filter(|pid| *pid != 0) else { continue };
                let link = spawn_blocking(move || Link::of(pid, address)).await??;
                targets.extend(link.map(|link| Target { address, pid, link }));
            }
            targets.sort_by_key(|target| target.address);
            found.insert(service_id.clone(), targets);
        }
        Ok(found)
    }
}

/// Returns the ID and the address of each container of a service on the gateway bridge. One whose
/// health check has not passed counts only if there is no other.
pub fn candidates<'l>(
    service_id: &str,
    listed: &'l Value,
    bridge: &Value,
) -> Vec<(&'l str, Ipv4Addr)> {
    let all = listed.as_array().into_iter().flatten();
    let own = all.filter(|it| it["Labels"][SERVICE_LABEL] == service_id).filter_map(|container| {
        let id = container["Id"].as_str()?;
        let address = bridge["Containers"][id]["IPv4Address"].as_str()?.split('/').next()?;
        let status = container["Status"].as_str().unwrap_or_default();
        let is_ready = !status.contains("health: starting") && !status.contains("unhealthy");
        Some((is_ready, (id, address.parse().ok()?)))
    });
    let (ready, others): (Vec<_>, Vec<_>) = own.partition(|(is_ready, _)| *is_ready);
    let chosen = if ready.is_empty() { others } else { ready };
    chosen.into_iter().map(|(_, candidate)| candidate).collect()
}
