//! New images of the tags that run.
//!
//! `check` makes `lookups` in the `registries`, lets `compare` judge each new digest, and stores
//! the results: daily and in the windows of services
//! (`schedule`), or on `request`. `queue` makes updates of them, and `update` finishes each:
//!
//! 1. `Waiting`: until no machine reboots, and the stack is at rest (`turn`).
//! 2. `BackingUp`: the services' own backups run.
//! 3. `Deploying`: as a deployment of the stack, or an update of the one service.
//! 4. `Watching`: tasks must keep running, and sites must answer (`verdict`).
//! 5. `RollingBack`: after a failure, unless the new image has run on data (`outcome`).

mod check;
mod compare;
mod lookups;
mod outcome;
mod queue;
mod registries;
mod request;
mod schedule;
mod turn;
mod update;
mod verdict;

pub use self::registries::{Query, Registries, RegistriesHandle};
use crate::Maintenance;

/// Runs the loops that schedule and carry out image updates. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    tokio::join!(schedule::run(maintenance), update::run(maintenance));
}
