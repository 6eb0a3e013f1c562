//! Deployments of stacks on the leader. The crate `skep-deployer` decides; this crate connects it
//! to the store.
//!
//! 1. `service` plans a request, has `validate` check the whole plan, and stores it as queued.
//! 2. `run` has a controller for each stack, which takes its deployments in turn, step by step.
//! 3. `apply` makes the writes of each step. A new leader continues from what is stored.
//!
//! `files` gives volumes the files of the revisions that run, and `sites` reads what visitors get.
//! `stop` stops a service with the revision that works.
//! `revocation` ends the deployments of users who lose their rights. `one_offs` serves `skep run`.
//! `projects` has the records that `skep up` and `skep env` use.

#![forbid(unsafe_code)]

mod apply;
mod audit;
mod files;
mod one_offs;
mod projects;
pub mod revocation;
mod run;
mod service;
mod sites;
mod stacks;
mod stop;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod validate;

use std::sync::Arc;

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_ca::Clock;
use skep_control::control::service_status;
use skep_deployer::Swarm;
use skep_objects::network::local_ports;
use skep_proto::{prost_types::Timestamp, swarmkit::Service};
use skep_resource_usage::closed_ports;
use skep_store::{Store, Tables};
use skep_volumes::Volumes;

pub use self::{
    projects::get as project,
    service::{DeploymentsService, REQUEST_BYTES_MAX},
};

/// The state that the gRPC service and the control loop share. Cheap to clone.
#[derive(Clone)]
pub struct Deployer {
    store: Store,
    clock: Clock,
    /// The source of IDs and salts.
    rng: Arc<Mutex<StdRng>>,
    stacks: Arc<stacks::Stacks>,
    leases: Arc<one_offs::Leases>,
    /// The way to the nodes. Without it, no file changes and no site is checked.
    volumes: Option<Volumes>,
}

impl Deployer {
    /// Creates the deployer of one manager.
    pub fn new(store: Store, clock: Clock, rng: StdRng) -> Deployer {
        let rng = Arc::new(Mutex::new(rng));
        Deployer {
            store,
            clock,
            rng,
            stacks: Arc::default(),
            leases: Arc::default(),
            volumes: None,
        }
    }

    /// Lets deployments change the files in these volumes, and read the reports of their nodes.
    #[must_use]
    pub fn with_volumes(self, volumes: Volumes) -> Deployer {
        Deployer { volumes: Some(volumes), ..self }
    }

    fn now(&self) -> Timestamp {
        self.clock.now().into()
    }

    fn fork_rng(&self) -> StdRng {
        StdRng::from_rng(&mut *self.rng.lock())
    }

    /// Calls `decide` with the swarm in these tables.
    fn with_swarm<R>(&self, tables: &Tables, decide: impl FnOnce(Swarm<'_>) -> R) -> R {
        let desired_tasks = |service: &Service| service_status(tables, &service.id).desired_tasks;
        let reports = self.volumes.as_ref().map(|volumes| &volumes.reports);
        let sites = sites::Sites::new(tables, reports, self.now().seconds);
        let closed_port = |service: &Service| {
            let reports = reports.filter(|_| !local_ports::of_service(service).is_empty())?;
            Some(closed_ports(tables, &reports.samples(), service).into_iter().next()?.text)
        };
        decide(Swarm {
            tables,
            desired_tasks: &desired_tasks,
            sites: &|service| sites.of(service),
            closed_port: &closed_port,
        })
    }
}
