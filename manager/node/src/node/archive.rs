//! Archives the log of a manager that was removed from its raft group.
//!
//! The removal was decided by other managers, and they may have lost data that this one still has.
//! So the log is not deleted but moved into a state folder of its own, with the certificate that
//! the node had as a manager. A daemon can be started from there:
//!
//! ```text
//! <state>/removed-manager/certificates/
//! <state>/removed-manager/raft/
//! ```
//!
//! The folder stays until an operator has this node join a raft group again.
//!
//! The log of a manager that was restored from an old copy goes to `<state>/old-copy-N` in the same
//! way, each to a folder of its own. Only an operator deletes it.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use skep_ca::{CertificateFolder, Credentials, KeyFile, RootCa, key_file::KeyFileError};
use tracing::{info, warn};

use super::{NodeError, NodeFiles, chain};

/// Archives the log with its keys, and prepares the node for a new one. Returns the folder; `None`
/// without a log. Blocks on the disk.
///
/// If there is an archived log already, it is kept and the current one is deleted. No operator has
/// rejoined the node since, so the current log has only what the other managers have.
pub fn archive(
    files: &NodeFiles,
    root: &RootCa,
    key_file: &KeyFile,
    manager: Credentials,
) -> Result<Option<PathBuf>, NodeError> {
    let archive = files.removed_manager();
    let log = archive.join("raft");
    let kept = log.try_exists().map_err(|error| failed(&log, &error))?;
    if !files.has_raft_log()? {
        return Ok(kept.then_some(archive));
    }
    if kept {
        files.delete_raft()?;
    } else {
        move_log(files, &archive, root, key_file, manager)?;
        warn!(
            folder = %archive.display(),
            "this manager was removed from the raft group; its log is kept: if the others have lost something, start a \
             skepd with --force-new-cluster and this folder as its --state-dir"
        );
    }
    key_file.set_data_keys(None).map_err(|error| NodeError::Identity(chain(&error)))?;
    Ok(Some(archive))
}

/// Like [`archive`], for a log that lacks acknowledged entries. Returns the folder. Blocks on the
/// disk.
pub fn archive_old_copy(
    files: &NodeFiles,
    root: &RootCa,
    key_file: &KeyFile,
    manager: Credentials,
) -> Result<PathBuf, NodeError> {
    let archive = files.next_old_copy();
    move_log(files, &archive, root, key_file, manager)?;
    key_file.set_data_keys(None).map_err(|error| NodeError::Identity(chain(&error)))?;
    Ok(archive)
}

fn move_log(
    files: &NodeFiles,
    archive: &Path,
    root: &RootCa,
    key_file: &KeyFile,
    manager: Credentials,
) -> Result<(), NodeError> {
    write_identity(archive, root, key_file, manager)?;
    let log = archive.join("raft");
    // This rename completes the archive. After a crash before it the log is still in place.
    let moved = fs::rename(files.raft(), &log)
        .and_then(|()| File::open(archive)?.sync_all())
        .and_then(|()| File::open(files.state())?.sync_all());
    moved.map_err(|error| failed(&log, &error))
}

fn write_identity(
    archive: &Path,
    root: &RootCa,
    key_file: &KeyFile,
    manager: Credentials,
) -> Result<(), NodeError> {
    let key_error = |error: KeyFileError| NodeError::Identity(chain(&error));
    let folder = CertificateFolder::below(archive);
    folder.write_root(root).map_err(|error| NodeError::Identity(chain(&error)))?;
    let kept = KeyFile::create(&folder, manager, key_file.kek()).map_err(key_error)?;
    kept.set_data_keys(key_file.data_keys()).map_err(key_error)
}

impl NodeFiles {
    /// Deletes the archived log after the node has joined again.
    pub async fn delete_removed_manager(&self) {
        delete(self.removed_manager()).await;
    }

    /// Deletes all archived logs, on request of an operator.
    pub async fn delete_archived_logs(&self) {
        for folder in self.archived_logs() {
            delete(folder).await;
        }
    }
}

async fn delete(archive: PathBuf) {
    let folder = archive.clone();
    let deleting = skep_host::spawn_blocking(move || fs::remove_dir_all(folder));
    match deleting.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(()) => info!(folder = %archive.display(), "archived log deleted"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            warn!(folder = %archive.display(), %error, "deleting an archived log failed");
        }
    }
}

fn failed(path: &Path, error: &io::Error) -> NodeError {
    NodeError::Files {
        path: path.display().to_string(),
        reason: format!("the removed manager's log cannot be archived: {error}"),
    }
}
