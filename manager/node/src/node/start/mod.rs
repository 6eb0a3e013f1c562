//! Starts a node: it creates a cluster, joins one, or continues with its state folder. Each way has
//! a module, and this one has the steps that they share.

mod addresses;
mod join;
mod new_cluster;
mod resume;

use std::sync::Arc;

use skep_agent::{Remote as KnownManager, Remotes};
use skep_ca::{Clock, Credentials, Kek, KeyFile, RootCa, SecurityConfig, key_file::KeyFileError};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use self::new_cluster::{Issued, issue};
use super::{
    Node, NodeError, NodeExit, NodeFiles, StartMode,
    error::chain,
    supervise::{self, FirstManager, Parts},
};
use crate::config::Config;

/// The task behind a [`Node`].
pub struct NodeTask {
    task: JoinHandle<NodeExit>,
    stop: CancellationToken,
}

impl NodeTask {
    /// Resolves when the node has ended. Safe to drop and call again until it resolved.
    pub async fn ended(&mut self) -> NodeExit {
        match (&mut self.task).await {
            Ok(exit) => exit,
            Err(error) => NodeExit::Failed { error: format!("the node's task failed: {error}") },
        }
    }

    /// Asks the node to stop. A leader first transfers its leadership.
    pub fn stop(&self) {
        self.stop.cancel();
    }
}

impl Drop for NodeTask {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Node {
    /// Starts a node. When this returns, the first manager of a cluster has written the initial
    /// objects, and a joining manager has received the cluster's objects. After an error the state
    /// folder still has what was written, for the caller to delete. The join is undone in the
    /// cluster if a manager can be reached.
    pub async fn start(
        config: &Config,
        files: NodeFiles,
        clock: Clock,
        mode: StartMode,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let starter = NodeStarter { config, files, clock };
        match mode {
            StartMode::NewCluster(options) => starter.initialize(options).await,
            StartMode::Join(plan) => starter.join(plan).await,
            StartMode::Restore(plan) => starter.restore(*plan).await,
            StartMode::Resume { unlock_key, force_new_cluster } => {
                starter.resume(unlock_key, force_new_cluster).await
            }
        }
    }
}

struct NodeStarter<'a> {
    config: &'a Config,
    files: NodeFiles,
    clock: Clock,
}

impl NodeStarter<'_> {
    /// Writes the root certificate, and the node's certificate and key, with keys for a raft log.
    async fn write(
        &self,
        root: &RootCa,
        credentials: Credentials,
        kek: Kek,
    ) -> Result<KeyFile, NodeError> {
        // A clone may have lost power while it deleted its former identity.
        self.files.write_original(None)?;
        let folder = self.files.certificates();
        let root = root.clone();
        blocking(move || {
            folder.write_root(&root).map_err(|error| NodeError::Identity(chain(&error)))?;
            KeyFile::create(&folder, credentials, kek).map_err(key_file_error)
        })
        .await
    }

    /// Starts the task that supervises the agent and the manager.
    async fn run(
        self,
        security: SecurityConfig,
        key_file: KeyFile,
        known: Vec<KnownManager>,
        advertise: String,
        first: Option<FirstManager>,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let parts = Parts {
            config: self.config.clone(),
            files: self.files,
            clock: self.clock,
            security,
            key_file,
            remotes: Arc::new(Remotes::new(known, rand::random())),
            advertise,
        };
        let stop = CancellationToken::new();
        let (node, task) = supervise::start(parts, first, stop.clone()).await?;
        Ok((node, NodeTask { task, stop }))
    }
}

fn key_file_error(error: KeyFileError) -> NodeError {
    NodeError::Identity(chain(&error))
}

async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, NodeError> + Send + 'static,
) -> Result<R, NodeError> {
    match skep_host::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => Err(NodeError::Ended(error.to_string())),
    }
}
