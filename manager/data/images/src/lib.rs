//! The images that the managers keep, so that a swarm needs no registry.
//!
//! Blobs are `files` on each manager, and only the record of an image is in Raft. A client
//! `upload`s blobs to one manager, and the leader `put`s the image: it writes the record when a
//! majority has all files. Each manager `fetch`es what it lacks, and removes what no record names
//! (`upkeep`). The `leader` notes who has each image, and removes those that nothing has `named`
//! for some time. Nodes `pull` from any manager, and `backup` is the last source of a file.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod backup;
mod error;
mod fetch;
mod files;
mod following;
mod leader;
pub mod named;
mod peers;
mod pull;
mod put;
mod removal;
mod room;
#[cfg(test)]
mod tests;
mod transfers;
mod upkeep;
mod upload;

use std::{path::PathBuf, sync::Arc};

use skep_ca::Clock;
use skep_objects::time::unix_seconds;
use skep_raft_group::{MemberState, RaftGroup};
use skep_store::Store;
use tokio::sync::{Mutex, Notify, RwLock, Semaphore};

pub use self::{
    error::ImageError,
    peers::{Peers, Pieces},
};
use self::{files::Files, following::Arrived, transfers::Transfers};

/// The maximum number of concurrent uploads to one manager. Others wait.
const UPLOADS_MAX: usize = 16;

/// The dependencies and folders of a manager's image store.
pub struct ImagesConfig {
    /// The cluster's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The time of day.
    pub clock: Clock,
    /// The other managers.
    pub peers: Arc<dyn Peers>,
    /// The folder for the blob files. It is created with the first file.
    pub folder: PathBuf,
    /// The folder for restic's cache.
    pub restic_cache: PathBuf,
}

/// The images as one manager has them. Cheap to clone.
#[derive(Clone)]
pub struct Images(Arc<Inner>);

struct Inner {
    config: ImagesConfig,
    files: Files,
    uploads: Semaphore,
    /// The uploads whose digest is known.
    uploading: Transfers<Arrived>,
    /// The copies of blobs that other managers are still receiving.
    following: Transfers<()>,
    /// The address of the manager that had the last blob. Held during a fetch, so that no blob is
    /// fetched twice.
    last_source: Mutex<String>,
    /// Read while an image is put, and written while one is removed. Otherwise a manager could
    /// confirm a blob that it is about to delete with the removed image.
    removals: RwLock<()>,
    /// Wakes the upkeep after a change of the files.
    files_changed: Notify,
}

impl Images {
    /// Deletes the files that an earlier process has left half written.
    pub fn new(config: ImagesConfig) -> Images {
        Images(Arc::new(Inner {
            files: Files::open(config.folder.clone()),
            config,
            uploads: Semaphore::new(UPLOADS_MAX),
            uploading: Transfers::default(),
            following: Transfers::default(),
            last_source: Mutex::default(),
            removals: RwLock::default(),
            files_changed: Notify::new(),
        }))
    }

    fn store(&self) -> &Store {
        &self.0.config.store
    }

    fn files(&self) -> &Files {
        &self.0.files
    }

    fn members(&self) -> Vec<MemberState> {
        self.0.config.group.members()
    }

    fn is_own(&self, member: &MemberState) -> bool {
        member.raft_id == self.0.config.group.own_raft_id()
    }

    /// Returns the current time in Unix seconds.
    fn now(&self) -> i64 {
        unix_seconds(self.0.config.clock.now())
    }

    /// Runs work with the files on a thread that may block.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> error::Result<T> + Send + 'static,
    ) -> error::Result<T> {
        let images = self.clone();
        let done = skep_host::spawn_blocking(move || work(images.files())).await;
        done.map_err(|error| ImageError::Interrupted(error.to_string()))?
    }
}
