//! Finds the addresses at which this machine reaches the tasks of a service: those on the engine's
//! gateway bridge. A task then never sees its own loopback address, which databases trust.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::Ipv4Addr,
    time::Duration,
};

use futures::{StreamExt as _, stream::BoxStream};
use serde_json::json;
use skep_docker_client::{ContainerSummary, Engine, Network, SERVICE_ID_LABEL};
use skep_firewall::local_ports::{Link, Target, is_running};
use skep_host::spawn_blocking;
use skep_proto::skep::LocalPorts;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::local_engine::unit;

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
            let events = self.engine.changes(&json!({ "event": EVENTS })).await?;
            self.events = Some(events.ready_chunks(EVENTS_AT_ONCE).map(drop).boxed());
        }
        let listed =
            self.engine.running_containers(&json!({ "label": [SERVICE_ID_LABEL] })).await?;
        let bridge = self.engine.network("docker_gwbridge").await?;

        let mut found = ByService::new();
        for service_id in &self.services {
            let mut targets = Vec::new();
            for (id, address) in candidates(service_id, &listed, &bridge) {
                let Some(pid) = self.engine.container(id).await?.pid() else { continue };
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
    listed: &'l [ContainerSummary],
    bridge: &Network,
) -> Vec<(&'l str, Ipv4Addr)> {
    let of_service = listed.iter().filter(|it| it.label(SERVICE_ID_LABEL) == Some(service_id));
    let own = of_service.filter_map(|ContainerSummary { id, status, .. }| {
        let address = bridge.containers.get(id)?.ipv4.split('/').next()?;
        let is_ready = !status.contains("health: starting") && !status.contains("unhealthy");
        Some((is_ready, (id.as_str(), address.parse().ok()?)))
    });
    let (ready, others): (Vec<_>, Vec<_>) = own.partition(|(is_ready, _)| *is_ready);
    let chosen = if ready.is_empty() { others } else { ready };
    chosen.into_iter().map(|(_, candidate)| candidate).collect()
}
