//! Deployments of stacks on the leader. The crate `skep-deployer` decides; this crate connects it
//! to the store.
//!
//! 1. `service` plans a request, has `validate` check the whole plan, and stores it as queued.
//! 2. `run` has a controller for each stack, which takes its deployments in turn, step by step.
//! 3. `apply` makes the writes of each step. A new leader continues from what is stored.
//!
//! `revocation` ends the deployments of users who lose their rights. `one_offs` serves `skep run`.
//! `projects` has the records that `skep up` and `skep env` use.

#![forbid(unsafe_code)]

mod apply;
mod audit;
mod one_offs;
mod projects;
pub mod revocation;
mod run;
mod service;
mod stacks;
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
use skep_proto::{prost_types::Timestamp, swarmkit::Service};
use skep_store::{Store, Tables};

pub use self::service::DeploymentsService;
pub use self::service::REQUEST_BYTES_MAX;

/// What the service and the control loop share. Cheap to clone.
#[derive(Clone)]
pub struct Deployer {
    store: Store,
    clock: Clock,
    /// The source of IDs and salts.
    rng: Arc<Mutex<StdRng>>,
    stacks: Arc<stacks::Stacks>,
    leases: Arc<one_offs::Leases>,
}

impl Deployer {
    /// Creates the deployer of one manager.
    pub fn new(store: Store, clock: Clock, rng: StdRng) -> Deployer {
        let rng = Arc::new(Mutex::new(rng));
        Deployer { store, clock, rng, stacks: Arc::default(), leases: Arc::default() }
    }

    fn now(&self) -> Timestamp {
        self.clock.now().into()
    }

    fn fork_rng(&self) -> StdRng {
        StdRng::from_rng(&mut *self.rng.lock())
    }
}

/// Calls `decide` with the swarm in these tables.
fn with_swarm<R>(tables: &Tables, decide: impl FnOnce(Swarm<'_>) -> R) -> R {
    let desired_tasks = |service: &Service| service_status(tables, &service.id).desired_tasks;
    decide(Swarm { tables, desired_tasks: &desired_tasks })
}
