//! Simulated workers in one process. Each has its own identity from the cluster's CA, obtained with
//! a join token, and its own connection. Their tasks are simulated; the protocol is real.

mod identity;
mod worker;

use std::{future::Future, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_ca::{
    Clock, Credentials, JoinToken, RootCa, SecurityConfig,
    enroll::{self, DownloadError, EnrollError},
    tls::SecurityError,
};
use skep_proto::swarmkit::{NodeDescription, TaskState, node_spec::Availability};
use tokio::task::JoinHandle;

pub use worker::Worker;

use crate::{
    Remote, Remotes, description,
    simulated::{Nobody, SimulatedNode, SimulatedNodeConfig, Timers, Witness},
};

/// Maximum concurrent certificate requests. Each waits for a commit of the cluster, so a few in
/// parallel are faster; more would only queue at the CA.
const JOINS_AT_ONCE: usize = 32;
/// The default resources of a worker: enough for thousands of tasks with reservations.
const CPUS: usize = 64;
const MEMORY_BYTES: i64 = 256 << 30;

/// Settings of a fleet.
pub struct FleetOptions {
    /// `HOST:PORT` of one or more managers.
    pub managers: Vec<String>,
    /// A worker's join token.
    pub token: JoinToken,
    /// Prefix of the host names, followed by a number.
    pub hostname: String,
    /// Seed of all random choices except keys.
    pub seed: u64,
    /// The clock for certificates and status timestamps.
    pub clock: Clock,
    /// Observes the nodes' assignments and task states.
    pub witness: Arc<dyn Witness>,
    /// Returns the description of the worker with this number and host name.
    pub describe: fn(usize, &str) -> NodeDescription,
}

impl FleetOptions {
    /// Workers `worker-1`, `worker-2` and so on, with equal descriptions.
    pub fn new(managers: Vec<String>, token: JoinToken) -> FleetOptions {
        FleetOptions {
            managers,
            token,
            hostname: "worker-".to_owned(),
            seed: 0,
            clock: Clock::system(),
            witness: Arc::new(Nobody),
            describe: |_, hostname| default_description(hostname),
        }
    }
}

/// Describes a worker with the default resources, and the plugins of a stock engine.
pub fn default_description(hostname: &str) -> NodeDescription {
    description::with_engine_plugins(description::described(hostname, CPUS, MEMORY_BYTES))
}

/// Why workers could not join.
#[derive(Debug, thiserror::Error)]
pub enum FleetError {
    /// Downloading the root failed.
    #[error("simulated workers cannot join")]
    Root(#[from] DownloadError),
    /// A worker's certificate request failed.
    #[error("simulated worker {hostname} cannot join")]
    Enroll {
        /// The worker's host name.
        hostname: String,
        /// The cause.
        source: EnrollError,
    },
    /// A worker's certificate is invalid.
    #[error("simulated worker {hostname} cannot use its certificate")]
    Security {
        /// The worker's host name.
        hostname: String,
        /// The cause.
        source: SecurityError,
    },
    /// Not all workers have a session.
    #[error(
        "only {registered} of {count} simulated workers have a session after {limit:?}: {last}"
    )]
    Sessions {
        /// Workers with a session.
        registered: usize,
        /// The total number of simulated workers.
        count: usize,
        /// The timeout.
        limit: Duration,
        /// The last error of one of the others.
        last: String,
    },
}

/// The workers of a process. They end when it is dropped.
pub struct Fleet {
    options: FleetOptions,
    root: RootCa,
    workers: Vec<Worker>,
    timers: Timers,
    ticking: JoinHandle<()>,
}

impl Fleet {
    /// Starts `count` workers and lets them join. Returns when all have certificates; for their
    /// sessions, see [`Fleet::wait_until_registered`]. Safe to drop: nodes already created in the
    /// cluster then stay there as down.
    pub async fn join(options: FleetOptions, count: usize) -> Result<Fleet, FleetError> {
        let managers = enroll::Remotes::new(options.managers.clone());
        let digest = Some(options.token.root());
        let root = enroll::download_root(&managers, digest, &options.clock).await?;
        let mut fleet = Fleet::empty(options, root);
        fleet.add(count).await?;
        Ok(fleet)
    }

    /// Starts one worker with the certificate of another, like a clone of its disk. Must be called
    /// within a tokio runtime.
    pub fn clone_of(options: FleetOptions, original: &SecurityConfig) -> Result<Fleet, FleetError> {
        let mut fleet = Fleet::empty(options, original.root());
        let worker = fleet.starter(0)(original.credentials())?;
        fleet.workers.push(worker);
        Ok(fleet)
    }

    fn empty(options: FleetOptions, root: RootCa) -> Fleet {
        let timers = Timers::default();
        let ticking = tokio::spawn({
            let timers = timers.clone();
            async move { timers.run().await }
        });
        Fleet { options, root, workers: Vec::new(), timers, ticking }
    }

    /// Adds `count` workers.
    pub async fn add(&mut self, count: usize) -> Result<(), FleetError> {
        let first = self.workers.len();
        let joining: Vec<_> = (first..first + count).map(|number| self.worker(number)).collect();
        let joined: Vec<Worker> =
            stream::iter(joining).buffered(JOINS_AT_ONCE).try_collect().await?;
        self.workers.extend(joined);
        Ok(())
    }

    /// Returns the workers, indexed by their number.
    pub fn workers(&self) -> &[Worker] {
        &self.workers
    }

    /// Finds the worker with this node ID.
    pub fn worker_of(&self, node_id: &str) -> Option<&Worker> {
        self.workers.iter().find(|worker| worker.id() == node_id)
    }

    /// Number of tasks in this state on all workers.
    pub fn count(&self, state: TaskState) -> usize {
        self.workers.iter().map(|worker| worker.node().count(state)).sum()
    }

    /// Waits until every worker has a session.
    pub async fn wait_until_registered(&self, limit: Duration) -> Result<(), FleetError> {
        let all = async {
            for worker in &self.workers {
                // The fleet owns the agent, so the sender exists during this borrow.
                let _ = worker.watch().wait_for(|state| state.session_id.is_some()).await;
            }
        };
        if tokio::time::timeout(limit, all).await.is_ok() {
            return Ok(());
        }
        let without: Vec<_> = self
            .workers
            .iter()
            .map(|worker| worker.watch().borrow().clone())
            .filter(|state| state.session_id.is_none())
            .collect();
        let count = self.workers.len();
        let last = without.iter().find_map(|state| state.last_error.clone()).unwrap_or_default();
        Err(FleetError::Sessions { registered: count - without.len(), count, limit, last })
    }

    fn worker(&self, number: usize) -> impl Future<Output = Result<Worker, FleetError>> + use<> {
        let FleetOptions { managers, token, clock, .. } = &self.options;
        let asked = enroll::Remotes::new(managers.clone());
        let (token, root, clock) = (token.clone(), self.root.clone(), clock.clone());
        let (hostname, start) = (self.hostname(number), self.starter(number));
        async move {
            let enrolled = enroll::join(&asked, &root, &token, Availability::Active, &clock).await;
            let enrolled = enrolled.map_err(|source| FleetError::Enroll { hostname, source })?;
            start(enrolled.credentials)
        }
    }

    fn hostname(&self, number: usize) -> String {
        format!("{}{}", self.options.hostname, number + 1)
    }

    /// Returns a function that starts the worker with this number, once it has a certificate.
    fn starter(
        &self,
        number: usize,
    ) -> impl FnOnce(Credentials) -> Result<Worker, FleetError> + use<> {
        let FleetOptions { managers, seed, clock, witness, describe, .. } = &self.options;
        let hostname = self.hostname(number);
        let managers: Vec<Remote> = managers
            .iter()
            .map(|addr| Remote { node_id: String::new(), addr: addr.clone() })
            .collect();
        let description = describe(number, &hostname);
        let (root, clock) = (self.root.clone(), clock.clone());
        let (timers, witness) = (self.timers.clone(), witness.clone());
        // Each worker has its own random delays and choice of managers.
        let seed = seed.wrapping_add(number as u64);

        move |credentials| {
            let security = SecurityConfig::new(root, credentials, clock.clone())
                .map_err(|source| FleetError::Security { hostname: hostname.clone(), source })?;
            let node = SimulatedNode::new(SimulatedNodeConfig {
                node_id: security.identity().node_id.to_string(),
                description,
                seed,
                clock,
                timers,
                witness,
            });
            let worker = Worker::new(hostname, security, node, Remotes::new(managers, seed), seed);
            worker.start();
            Ok(worker)
        }
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.ticking.abort();
    }
}
