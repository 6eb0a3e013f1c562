//! Runs stock restic, 0.14 or newer, as a child process. [`catalog`] tells which snapshots are
//! backups. Each worker has a repository of its own below the main one: see [`workers`].
//!
//! Secrets reach restic through its environment or private files, never through its arguments.
//! Every future and stream is safe to drop: restic is then interrupted, and removes its lock.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod call;
pub mod catalog;
mod command;
mod error;
mod folders;
pub mod history;
mod host_name;
mod keys;
mod locks;
mod messages;
mod process;
mod sftp;
mod snapshots;
#[cfg(test)]
mod tests;
pub mod workers;

use std::{path::PathBuf, sync::Arc};

use skep_proto::skep::ResticAccess;
use tokio::sync::OnceCell;
use tokio_util::task::TaskTracker;

pub use self::{
    access::{shown_url, validate},
    error::ResticError,
    folders::{Progress, Save, Source},
    keys::Prepared,
    snapshots::Snapshot,
};

/// A repository, as the program `restic` of this machine reaches it.
#[derive(Clone)]
pub struct Restic {
    access: Arc<ResticAccess>,
    cache: Option<PathBuf>,
    /// Has a token for each process that has not exited.
    processes: TaskTracker,
    /// The key that encrypts the repository's data, once it was read.
    master_key: Arc<OnceCell<String>>,
}

impl Restic {
    /// Creates a client without a cache, so every command downloads the metadata that it needs.
    pub fn new(access: ResticAccess) -> Restic {
        Restic {
            access: Arc::new(access),
            cache: None,
            processes: TaskTracker::new(),
            master_key: Arc::default(),
        }
    }

    /// Returns the URL and the secrets with which it opens the repository.
    pub fn access(&self) -> &ResticAccess {
        &self.access
    }

    /// Lets restic keep encrypted metadata in this folder, which it creates.
    pub fn with_cache(self, folder: PathBuf) -> Restic {
        // Some commands have another working directory.
        Restic { cache: std::path::absolute(folder).ok(), ..self }
    }

    /// Waits until the processes of this client and its clones have exited. One whose future was
    /// dropped may still write for a moment.
    pub async fn wait_for_exit(&self) {
        self.processes.close();
        self.processes.wait().await;
    }
}
