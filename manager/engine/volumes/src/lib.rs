//! The node's side of local volumes: it reports them (`inventory`), and executes the managers'
//! commands on their folders.
//!
//! New data first goes into a temporary volume (`transfers`). A `commit` exchanges the folders in
//! one step, so a volume never has a part of a copy. Its former data is `kept` for some days.
//! `backups` moves data between a repository and volumes, or host paths (`saved_paths`).
//! A `drill` starts a service on its backup, and `load` turns an SQL dump into the files of a
//! database. `paused` pauses containers for a backup, and finds those that stay paused.

#![forbid(unsafe_code)]

pub mod anonymous;
mod backups;
mod commands;
mod commit;
mod docker;
mod drill;
mod host_paths;
mod inventory;
mod kept;
mod leftovers;
mod load;
mod marks;
mod merge;
pub mod paused;
mod saved_paths;
mod streams;
#[cfg(test)]
mod testing;
mod transfers;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use skep_docker_client::Engine;
use skep_proto::skep::NodeReport;
use tokio::sync::watch;

use self::{kept::KeptVolumes, transfers::Transfers};

/// The timeout of a call to the engine. A slow disk needs this long to remove millions of files.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Says whether the operator has stopped the engine with this socket. A call would start it again.
pub type IsStopped = fn(&Path) -> BoxFuture<'_, bool>;

pub struct Volumes {
    docker: Engine,
    is_stopped: IsStopped,
    /// The state folder of the node. It gets the hashes of the blocks that were sent, restic's
    /// cache, and the records of incomplete restores.
    temporary_folder: PathBuf,
    transfers: Mutex<Transfers>,
    kept: KeptVolumes,
    /// The node's report to the managers. This module sets its field `volumes`.
    report: watch::Sender<NodeReport>,
}

impl Volumes {
    pub fn new(
        engine: Engine,
        is_stopped: IsStopped,
        temporary_folder: PathBuf,
        report: watch::Sender<NodeReport>,
    ) -> Volumes {
        let docker = engine.within(CALL_TIMEOUT);
        let kept = KeptVolumes::new(docker.clone());
        Volumes { docker, is_stopped, temporary_folder, transfers: Mutex::default(), kept, report }
    }
}
