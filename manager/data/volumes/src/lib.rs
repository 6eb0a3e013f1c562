//! The local volumes of nodes, as the managers handle them.
//!
//! The `inventory` records which node has which volume, and [`listing`] shows that. [`pins`] has
//! the operator's changes of pins, and `identity` checks that their nodes have the data. A move,
//! a snapshot for an export, an import and a job that needs
//! its volumes alone are stored operations: `plan` checks and creates them, and the leader executes
//! them in `operation`. The data goes from node to node through a manager (`nodes`), never through
//! the store. `skep-backups` saves and restores volumes through such operations.
//! `questions` asks nodes for the data of new tasks, and `stacks` serves `skep up`.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod anonymous;
mod archives;
mod error;
mod groups;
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
mod questions;
mod removal;
mod restored_backups;
mod rights;
pub mod runner;
#[cfg(test)]
mod single_node;
mod stacks;
mod task_scans;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod unused;
pub mod users;

use std::sync::Arc;

use futures::future::BoxFuture;
use rand::rngs::StdRng;
use skep_resource_usage::Reports;
use skep_store::{Store, Tables};

pub use self::{
    error::{Result, VolumeError, refuse},
    identity::{Checked, refuse_if_wrong, set_data},
    nodes::{Data, Nodes, no_input, why_silent},
    operation::{cancel, check_window, tasks_on, transitions::replace_tasks},
    plan::{
        checks::{fit, with_companions},
        create as create_operation, new as new_operation,
        room::lack_of_room,
    },
    rights::Rights,
    stacks::MergeOptions,
};

/// The volumes of a swarm. Cheap to clone.
#[derive(Clone)]
pub struct Volumes {
    /// The swarm's objects.
    pub store: Store,
    /// The reports that the nodes have sent to this manager.
    pub reports: Reports,
    /// The nodes that this manager can call.
    pub nodes: Arc<dyn Nodes>,
}

impl Volumes {
    /// Runs the leader's volume loops. Never returns. It is safe to drop the future, because the
    /// next leader continues from the store.
    pub fn run(self, rng: StdRng) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            identity::prepare(&self.store).await;
            tokio::select! {
                () = identity::run(&self) => {}
                () = inventory::run(&self) => {}
                () = groups::run(&self.store) => {}
                () = questions::run(&self) => {}
                () = operation::run_all(&self, rng) => {}
                () = operation::serve_jobs(&self.store) => {}
            }
        })
    }

    /// Runs a long computation on the current tables, on a thread that may block.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Tables) -> T + Send + 'static,
    ) -> error::Result<T> {
        let view = self.store.view();
        let result = skep_host::spawn_blocking(move || work(&view)).await;
        result.map_err(|error| VolumeError::Refused(error.to_string()))
    }
}

/// The most bytes of a request to merge files: their content, and room for their paths.
pub const MERGE_BYTES_MAX: u64 = skep_folder_copy::merge::BYTES_MAX + (2 << 20);
