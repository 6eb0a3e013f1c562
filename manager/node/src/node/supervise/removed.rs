//! Notices that a manager was removed, and archives its log.

use std::{path::PathBuf, time::Duration};

use skep_ca::{Credentials, KeyFile, RootCa, enroll};

use super::{Parts, Supervisor};
use crate::node::{NodeError, NodeExit, NodeFiles, archive, removal::removal_reason};

/// Pause before the CA is asked again whether the node was removed, when other managers say so and
/// it did not confirm it.
const REMOVAL_CHECK_PAUSE: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Resolves when other members of the raft group refuse this manager because its node was
    /// removed, and the CA confirms it. A manager that was removed while it was down learns of it
    /// only here: its own agent talks to itself, and the others tell it nothing of the raft group
    /// any more.
    pub(super) async fn called_removed(&self) -> String {
        let mut running = self.manager.subscribe();
        loop {
            let manager = running.borrow_and_update().clone();
            let called_removed = async {
                match &manager {
                    Some(manager) => manager.called_removed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                addrs = called_removed => {
                    let managers = enroll::Remotes::new(addrs);
                    // If this manager has a leader, it is still a member, whatever single peers
                    // say.
                    let works = manager.as_ref().is_some_and(|manager| manager.has_leader());
                    if !works
                        && let Some(reason) = removal_reason(&managers, &self.parts.security).await
                    {
                        return reason;
                    }
                    tokio::time::sleep(REMOVAL_CHECK_PAUSE).await;
                }
                _ = running.changed() => {}
            }
        }
    }

    /// Archives the log of a removed manager. Returns the folder, if there is one.
    pub(super) async fn archive(&self) -> Result<Option<PathBuf>, NodeError> {
        self.move_log(archive::archive).await
    }

    /// Archives a log that was restored from an old copy. Returns the folder.
    pub(super) async fn archive_old_copy(&self) -> Result<PathBuf, NodeError> {
        self.move_log(archive::archive_old_copy).await
    }

    async fn move_log<T: Send + 'static>(
        &self,
        to: fn(&NodeFiles, &RootCa, &KeyFile, Credentials) -> Result<T, NodeError>,
    ) -> Result<T, NodeError> {
        let Parts { files, key_file, security, .. } = &self.parts;
        let (files, key_file, root) = (files.clone(), key_file.clone(), security.root());
        let credentials = self.manager_credentials.lock().clone();
        let work = move || to(&files, &root, &key_file, credentials);
        let done = skep_host::spawn_blocking(work).await;
        done.map_err(|error| NodeError::Ended(error.to_string()))?
    }

    /// Archives the log after the cluster has removed the node, and returns the exit to report.
    pub(super) async fn removed(&self, reason: String) -> NodeExit {
        match self.archive().await {
            Ok(None) => NodeExit::Removed { reason },
            Ok(Some(folder)) => {
                let folder = folder.display();
                let reason = format!(
                    "{reason}; what it held as a manager is kept in {folder} until it has joined again"
                );
                NodeExit::Removed { reason }
            }
            Err(error) => NodeExit::Failed { error: format!("{reason}; {error}") },
        }
    }
}
