//! Deployments with the real store, allocator, orchestrator and scheduler, in virtual time. A loop
//! plays the workers.

mod deployers;
mod faults;
mod history;
mod outcomes;
mod protection;
mod random;
pub(crate) mod world;
mod writers;
