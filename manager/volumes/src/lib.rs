//! The local volumes of nodes, as the managers handle them.
//!
//! The `inventory` records which node has which volume, and [`listing`] shows that. [`pins`] has
//! the operator's changes of pins, and `identity` checks that their nodes have the data. A move,
//! a snapshot for an export, an import and a job that needs
//! its volumes alone are stored operations: `plan` checks and creates them, and the leader executes
//! them in `operation`. The data goes from node to node through a manager (`nodes`), never through
//! the store. [`backups`] saves volumes in a repository, and restores them through such operations.
//! `host_paths` finds or creates the sources of bind mounts, and `stacks` serves `skep up`.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod anonymous;
mod archives;
pub mod backups;
mod error;
mod groups;
mod host_paths;
mod identity;
mod inventory;
pub mod kept;
pub mod listing;
mod mounted_names;
mod nodes;
mod operation;
pub mod pins;
mod plan;
mod prune;
mod removal;
#[cfg(test)]
mod single_node;
mod stacks;
#[cfg(test)]
mod tests;
mod unused;
mod users;

use std::sync::Arc;

use rand::rngs::StdRng;
use skep_store::Store;
use skep_usage::Reports;

pub use self::{
    error::VolumeError,
    nodes::{Data, Nodes},
    operation::cancel,
};

/// The volumes of a swarm. Cheap to clone.
#[derive(Clone)]
pub struct Volumes {
    /// The swarm's objects.
    pub store: Store,
    /// What the nodes have reported to this manager.
    pub reports: Reports,
    /// The nodes that this manager can call.
    pub nodes: Arc<dyn Nodes>,
}

impl Volumes {
    /// The leader's loop. Never returns; safe to drop: the next leader continues from the store.
    pub async fn run(self, rng: StdRng) {
        identity::prepare(&self.store).await;
        tokio::select! {
            () = identity::run(&self) => {}
            () = inventory::run(&self) => {}
            () = groups::run(&self.store) => {}
            () = host_paths::run(&self) => {}
            () = operation::run_all(&self, rng) => {}
        }
    }
}
