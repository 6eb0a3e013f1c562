//! The node's side of local volumes: it reports them (`inventory`), and executes the managers'
//! commands on their folders.
//!
//! New data first goes into a temporary volume (`transfers`). A commit exchanges the folders of the
//! two volumes in one step, so a volume never has a part of a copy.

mod commands;
mod docker;
mod inventory;
mod streams;
mod transfers;

use std::path::PathBuf;

use parking_lot::Mutex;
use skep_docker::server::engine::Engine;
use skep_proto::skep::NodeReport;
use tokio::sync::watch;

use self::{docker::Docker, transfers::Transfers};

pub struct Volumes {
    docker: Docker,
    /// For the hashes of the blocks that were sent.
    temporary_folder: PathBuf,
    transfers: Mutex<Transfers>,
    /// This module sets its field `volumes`.
    report: watch::Sender<NodeReport>,
}

impl Volumes {
    pub fn new(
        engine: Engine,
        temporary_folder: PathBuf,
        report: watch::Sender<NodeReport>,
    ) -> Volumes {
        Volumes { docker: Docker(engine), temporary_folder, transfers: Mutex::default(), report }
    }
}
