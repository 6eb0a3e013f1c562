//! The files of the folder, the order of their creation, and the format version.
//!
//! The order makes the state after a crash unambiguous: the log is written to a temporary file and
//! synced, then `format` is written, then the log is renamed. So without `format` no log was ever
//! in use. With `format` but without `log`, the rename must be completed, or, if there is no
//! temporary file, somebody has removed the log.

use std::io;

use crate::StorageError;

use super::disk::{Disk, TEMP_SUFFIX, read_all, write_atomically};

/// The format version that this code reads and writes.
pub const FORMAT_VERSION: u32 = 2;
pub const FORMAT_NAME: &str = "format";
pub const LOG_NAME: &str = "log";
pub const LOG_TEMP_NAME: &str = "log.new";
pub const WITNESS_NAME: &str = "witness";
const SNAPSHOT_PREFIX: &str = "snapshot-";
const FORMAT_PREFIX: &str = "skep-raft ";
/// Longer than any version text; a longer file is not ours.
const FORMAT_BYTES_MAX: u64 = 64;

/// Advice for the operator, appended to errors about a damaged folder.
pub const REJOIN: &str = "while other managers run, remove this one from the group, delete the folder and join again: they \
     have everything. Only when there is no other manager left, restore the folder from a backup made while the manager was \
     stopped: what was written since is lost";

/// The state of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderState {
    /// The folder holds no log: it is empty, except for any remains of an incomplete creation.
    Nothing,
    /// The folder holds a completely created log.
    Whole,
}

/// Adds the attempted operation to a system error.
pub fn io_error(action: impl Into<String>) -> impl FnOnce(io::Error) -> StorageError {
    let action = action.into();
    move |source| match source.kind() {
        io::ErrorKind::ResourceBusy => StorageError::InUse { what: action },
        _ => StorageError::Io { action, source },
    }
}

/// Returns the file name of a snapshot.
pub fn snapshot_name(index: u64, term: u64) -> String {
    format!("{SNAPSHOT_PREFIX}{index:020}-{term:020}")
}

/// Checks the folder and its version, and completes a creation that was interrupted at its last
/// step.
pub fn inspect(disk: &dyn Disk) -> Result<FolderState, StorageError> {
    let folder = disk.describe("");
    let names = disk.list().map_err(io_error(format!("list {folder}")))?;
    let has = |name: &str| names.iter().any(|n| n == name);
    if !has(FORMAT_NAME) {
        if has(LOG_NAME) || names.iter().any(|n| is_snapshot(n)) {
            return Err(StorageError::Damaged {
                what: disk.describe(FORMAT_NAME),
                detail: format!("it is missing although a log or snapshots are there; {REJOIN}"),
            });
        }
        return Ok(FolderState::Nothing);
    }
    check_version(disk)?;
    if !has(LOG_NAME) {
        if !has(LOG_TEMP_NAME) {
            return Err(StorageError::Damaged {
                what: disk.describe(LOG_NAME),
                detail: format!("it is missing; {REJOIN}"),
            });
        }
        finish(disk)?;
    }
    Ok(FolderState::Whole)
}

fn check_version(disk: &dyn Disk) -> Result<(), StorageError> {
    let path = disk.describe(FORMAT_NAME);
    let text = disk
        .open(FORMAT_NAME)
        .and_then(|file| read_all(&*file, FORMAT_BYTES_MAX))
        .map_err(io_error(format!("read {path}")))?;
    let version = std::str::from_utf8(&text)
        .ok()
        .and_then(|text| text.strip_prefix(FORMAT_PREFIX)?.strip_suffix('\n')?.parse().ok());
    match version {
        Some(FORMAT_VERSION) if text == version_text().as_bytes() => Ok(()),
        Some(found) if found != FORMAT_VERSION => {
            Err(StorageError::UnknownFormat { what: path, found, supported: FORMAT_VERSION })
        }
        _ => Err(StorageError::Damaged {
            what: path,
            detail: format!(
                "it should read {:?}; write that into it if it was changed by hand, else {REJOIN}",
                version_text()
            ),
        }),
    }
}

fn version_text() -> String {
    format!("{FORMAT_PREFIX}{FORMAT_VERSION}\n")
}

/// Writes the version. From here on the folder counts as created.
pub fn write_version(disk: &dyn Disk) -> Result<(), StorageError> {
    write_atomically(disk, FORMAT_NAME, version_text().as_bytes())
        .map_err(io_error(format!("write {}", disk.describe(FORMAT_NAME))))
}

/// Renames the log that was written to a temporary file and synced.
pub fn finish(disk: &dyn Disk) -> Result<(), StorageError> {
    disk.rename(LOG_TEMP_NAME, LOG_NAME)
        .and_then(|()| disk.sync_dir())
        .map_err(io_error(format!("rename {}", disk.describe(LOG_TEMP_NAME))))
}

/// Durably removes an incompletely written temporary log, so that another one can be written under
/// its name: see [`remove_temp_files`]. Needs no new file descriptor.
pub fn discard_log_temp(disk: &dyn Disk) -> Result<(), StorageError> {
    let removed = match disk.remove(LOG_TEMP_NAME) {
        // The file was never created.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        removed => removed.and_then(|()| disk.sync_dir()),
    };
    removed.map_err(io_error(format!("remove {}", disk.describe(LOG_TEMP_NAME))))
}

/// Removes temporary files, durably. Must be called before writing a temporary file of the same
/// name: a crash could keep the rename of the new file and lose its creation, and then the
/// incomplete file would get the final name.
pub fn remove_temp_files(disk: &dyn Disk) -> Result<(), StorageError> {
    remove_if(disk, |name| name.ends_with(TEMP_SUFFIX))
}

/// Removes temporary files and snapshots that the log does not list.
pub fn tidy(disk: &dyn Disk, listed: &[String]) -> Result<(), StorageError> {
    remove_if(disk, |name| {
        name.ends_with(TEMP_SUFFIX)
            || (is_snapshot(name) && !listed.iter().any(|listed| listed == name))
    })
}

fn remove_if(disk: &dyn Disk, unwanted: impl Fn(&str) -> bool) -> Result<(), StorageError> {
    let folder = disk.describe("");
    let names = disk.list().map_err(io_error(format!("list {folder}")))?;
    let mut removed = false;
    for name in names.iter().filter(|name| unwanted(name)) {
        disk.remove(name).map_err(io_error(format!("remove {}", disk.describe(name))))?;
        removed = true;
    }
    if removed {
        disk.sync_dir().map_err(io_error(format!("sync {folder}")))?;
    }
    Ok(())
}

fn is_snapshot(name: &str) -> bool {
    name.starts_with(SNAPSHOT_PREFIX) && !name.ends_with(TEMP_SUFFIX)
}
