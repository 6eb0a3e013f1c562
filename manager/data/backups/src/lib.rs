//! Backups of volumes and of the swarm's state in a restic repository.
//!
//! All work is a stored run. `schedule` creates the runs that are due for the `sources`, and
//! `restore_plan` those of restores. The `queue` decides when they start, and a `worker` takes each
//! to its end: `save`, `restore`, `drill` or `maintenance`. A run never stops a task itself. It
//! uses a snapshot or an import for that, which every leader ends safely. `survey` keeps the
//! statuses in step with the repository, and [`local_data`] lists what has no backups. `rights`
//! limits the requests of users, and `keys` knows which nodes have had the keys of the storage.
//! Each worker gets only one of the `worker_repositories`.
//!
//! [`state`] takes the swarm's state, for the repository and for backup files.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod accept;
mod bound_volumes;
mod choice;
mod client;
mod doubts;
mod drill;
mod dump;
mod expiry;
#[cfg(any(test, feature = "testing"))]
mod fake_repository;
mod keys;
mod kills;
mod left_out;
mod load;
pub mod local_data;
mod maintenance;
mod queue;
mod repository;
mod restore;
mod restore_groups;
mod restore_plan;
mod retention;
mod rights;
mod runs;
mod save;
mod schedule;
mod sources;
pub mod state;
mod survey;
#[cfg(test)]
mod tests;
mod unclaimed;
mod upload;
mod worker;
mod worker_repositories;
mod writers;

use std::sync::Arc;

use futures::future::BoxFuture;
use rand::rngs::StdRng;
use skep_ca::Clock;
use skep_objects::time::unix_seconds;
use skep_placement::pinned_data::is_just_restored;
use skep_proto::skep::BackupRepository;
use skep_records::backups;
use skep_store::{Selector, Tables};
use skep_volumes::{Result, VolumeError, Volumes};

pub use self::client::{Repositories, StockRestic, SwarmState};

/// The backups of a swarm. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    /// The volumes, with the store.
    pub volumes: Volumes,
    /// The time of day.
    pub clock: Clock,
    /// Runs restic on this manager.
    pub repositories: Arc<dyn Repositories>,
    /// Takes the swarm's state.
    pub state: Arc<dyn SwarmState>,
    /// The images that the managers keep. They are saved with the state.
    pub images: Option<skep_images::Images>,
}

impl Backups {
    /// Runs the leader's backup loop. Never returns. It is safe to drop the future, because the
    /// next leader continues from the store.
    pub fn run(self, rng: StdRng) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // Until then, the runs are those of the backup, and the swarm has its former name.
            while is_just_restored(&self.volumes.store.view()) {
                let clusters = Selector::any([skep_store::Select::kind(skep_store::Kind::Cluster)]);
                let (view, mut changes) = self.volumes.store.watch(clusters);
                if is_just_restored(&view) {
                    drop(view);
                    let _ = changes.next().await;
                }
            }
            tokio::join!(schedule::run(&self), queue::run(&self), worker::run_all(&self, rng));
        })
    }

    /// Returns the current time in Unix seconds.
    fn now(&self) -> i64 {
        unix_seconds(self.clock.now())
    }

    fn repository(&self) -> Result<BackupRepository> {
        stored_repository(&self.volumes.store.view())
    }
}

fn stored_repository(tables: &Tables) -> Result<BackupRepository> {
    backups::repository(tables)?.ok_or(VolumeError::NoRepository)
}

/// Returns the name under which this swarm writes to repositories.
fn swarm_name(tables: &Tables) -> Result<String> {
    Ok(backups::lineage(tables)?.into_iter().next().unwrap_or_default())
}
