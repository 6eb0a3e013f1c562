//! Finds the addresses at which this machine reaches the tasks of a service: those on the engine's
//! gateway bridge. A task then sees the gateway as its client, as under Compose, and not its own
//! loopback address, which databases trust.

use std::{net::IpAddr, path::Path, time::Duration};

use serde_json::json;
use skep_engine_api::server::{
    engine::{Engine, get},
    error::ApiError,
};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::{local_engine::unit, volumes::docker::encoded};

/// How long the addresses of running containers are used without asking the engine.
const AGE_MAX: Duration = Duration::from_secs(2);
/// How long it takes to notice the first container.
pub const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// New connections wait for a search, which takes milliseconds.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Targets {
    engine: Engine,
    service_id: String,
    /// The lock is held during a search, so that all connections share one.
    found: Mutex<Option<Found>>,
}

struct Found {
    at: Instant,
    /// The address and the process ID of each container.
    containers: Vec<(IpAddr, u64)>,
}

impl Found {
    fn is_current(&self) -> bool {
        let age_max = if self.containers.is_empty() { SEARCH_INTERVAL } else { AGE_MAX };
        self.at.elapsed() < age_max && self.containers.iter().all(runs)
    }
}

/// The engine gives an address to another container only after this process has ended.
fn runs((_, pid): &(IpAddr, u64)) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

impl Targets {
    pub fn new(engine: Engine, service_id: &str) -> Targets {
        Targets { engine, service_id: service_id.to_owned(), found: Mutex::new(None) }
    }

    /// Returns the addresses of the service's running containers, beginning at a random one.
    pub async fn addresses(&self) -> Vec<IpAddr> {
        let mut found = self.found.lock().await;
        if !found.as_ref().is_some_and(Found::is_current) {
            let known = found.take().map(|known| known.containers).unwrap_or_default();
            // While the engine does not answer, the containers that are known keep running.
            let searched = timeout(SEARCH_TIMEOUT, self.search()).await.ok().and_then(Result::ok);
            let containers = searched.unwrap_or_else(|| known.into_iter().filter(runs).collect());
            *found = Some(Found { at: Instant::now(), containers });
        }

        let containers = found.iter().flat_map(|found| &found.containers);
        let mut addresses = Vec::from_iter(containers.map(|(address, _)| *address));
        let first = rand::random_range(0..addresses.len().max(1));
        addresses.rotate_left(first);
        addresses
    }

    async fn search(&self) -> Result<Vec<(IpAddr, u64)>, ApiError> {
        // A request would start an engine that the operator has stopped.
        if unit::is_stopped(self.engine.socket()).await {
            return Ok(Vec::new());
        }
        let label = format!("com.docker.swarm.service.id={}", self.service_id);
        let filters = encoded(&json!({ "label": [label] }).to_string());
        let listed = self.engine.ask(get(&format!("/containers/json?filters={filters}"))).await?;
        let bridge = self.engine.ask(get("/networks/docker_gwbridge")).await?;

        let mut containers = Vec::new();
        for id in listed.as_array().into_iter().flatten().filter_map(|it| it["Id"].as_str()) {
            let address = bridge["Containers"][id]["IPv4Address"].as_str();
            let Some(address) = address.and_then(|it| it.split('/').next()?.parse().ok()) else {
                continue;
            };
            let container = self.engine.ask(get(&format!("/containers/{id}/json"))).await?;
            let pid = container["State"]["Pid"].as_u64().filter(|pid| *pid != 0);
            containers.extend(pid.map(|pid| (address, pid)));
        }
        Ok(containers)
    }
}
