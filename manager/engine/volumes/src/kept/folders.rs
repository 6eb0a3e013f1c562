//! Moves data between the folder of a volume and that of a kept volume, by renaming.
//!
//! A synced record beside the kept volume's folder is written before each move. It names the inode
//! that the folder has until the move, and what the folder holds before and after. So the record is
//! true wherever a power cut interrupts the move.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};

use super::description::Description;

const RECORD_FILE: &str = "skep-kept";
/// The name of the record while the data is being deleted.
const DELETED_FILE: &str = "skep-kept.deleted";
/// The maximum size of a record, which includes the labels of two volumes.
const RECORD_BYTES_MAX: u64 = 4 << 20;

#[derive(Serialize, Deserialize)]
struct Record {
    inode_before: u64,
    before: Option<Description>,
    after: Description,
}

/// Reads the description of the data in a kept volume's folder. `None` means that nothing needs the
/// folder. Data without a readable record is an error, and is never deleted.
pub fn read(kept: &Path) -> io::Result<Option<Description>> {
    if kept.with_file_name(DELETED_FILE).try_exists()? || is_empty(kept)? {
        return Ok(None);
    }
    let mut text = Vec::new();
    File::open(kept.with_file_name(RECORD_FILE))?.take(RECORD_BYTES_MAX).read_to_end(&mut text)?;
    let Record { inode_before, before, after } = serde_json::from_slice(&text)?;
    Ok(if inode(kept)? == inode_before { before } else { Some(after) })
}

/// Keeps a partly deleted folder from being restored. This also works on a full disk.
pub fn mark_deleted(kept: &Path) -> io::Result<()> {
    match fs::rename(kept.with_file_name(RECORD_FILE), kept.with_file_name(DELETED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.and_then(|()| sync(kept)),
    }
}

/// Moves new data into an empty kept volume, for [`exchange`]. The former data is then never in the
/// temporary volume, which the cleanup deletes.
pub fn stage(new: &Path, kept: &Path, former: Description) -> io::Result<()> {
    write(kept, &Record { inode_before: inode(new)?, before: None, after: former })?;
    move_to_empty(new, kept)
}

/// Prepares the [`exchange`] of kept data with the present data of its volume.
pub fn announce(kept: &Path, before: Option<Description>, after: Description) -> io::Result<()> {
    write(kept, &Record { inode_before: inode(kept)?, before, after })
}

/// Exchanges the folders in one step.
pub fn exchange(kept: &Path, present: &Path) -> io::Result<()> {
    renameat_with(CWD, kept, CWD, present, RenameFlags::EXCHANGE).map_err(|error| {
        io::Error::other(format!(
            "cannot replace the volume's folder ({error}); remove the volume first"
        ))
    })
}

/// Moves a folder onto an empty one, and recreates the source as an empty folder. A plain rename
/// replaces only an empty folder, but works on every file system.
pub fn move_to_empty(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    // Some engines do not remove a volume without its folder.
    fs::create_dir(from)
}

pub fn is_empty(folder: &Path) -> io::Result<bool> {
    Ok(folder.read_dir()?.next().is_none())
}

/// Syncs the folder of a volume, and the two that lead to it.
pub fn sync(folder: &Path) -> io::Result<()> {
    folder.ancestors().take(3).try_for_each(|folder| File::open(folder)?.sync_all())
}

fn write(kept: &Path, record: &Record) -> io::Result<()> {
    skep_host::replace_file(
        &kept.with_file_name(RECORD_FILE),
        &serde_json::to_vec(record)?,
        0o644,
    )?;
    sync(kept)
}

fn inode(folder: &Path) -> io::Result<u64> {
    Ok(folder.symlink_metadata()?.ino())
}
