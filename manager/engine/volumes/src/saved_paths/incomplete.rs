//! Records the host paths whose entries a restore is exchanging. No task starts on such a path, and
//! no backup saves it. The records are in the state folder, because a task can write to the path.

use std::{
    fs::{self, File},
    io,
    os::unix::{ffi::OsStrExt as _, fs::symlink},
    path::{Path, PathBuf},
};

use twox_hash::XxHash3_128;

const FOLDER: &str = "incomplete-restores";

/// Each record is a link to its path, which is created in one step.
#[derive(Clone)]
pub struct IncompletePaths {
    state_folder: PathBuf,
}

impl IncompletePaths {
    pub fn new(state_folder: &Path) -> IncompletePaths {
        IncompletePaths { state_folder: state_folder.to_owned() }
    }

    /// Whether a restore has stopped halfway in this path, or in a folder above it.
    pub fn contains(&self, path: &Path) -> bool {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        path.ancestors().any(|folder| self.record(folder).is_symlink())
    }

    /// Returns false if the path has a record already, which a power cut has left.
    pub fn add(&self, path: &Path) -> io::Result<bool> {
        let path = path.canonicalize()?;
        let (record, folder) = (self.record(&path), self.state_folder.join(FOLDER));
        if record.is_symlink() {
            return Ok(false);
        }

        fs::create_dir_all(&folder)?;
        symlink(path, record)?;
        File::open(folder)?.sync_all()?;
        File::open(&self.state_folder)?.sync_all()?;
        Ok(true)
    }

    /// Removes the record, after the changes of the path have reached the disk.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        rustix::fs::syncfs(File::open(path)?)?;
        self.forget(path)
    }

    /// Removes the record of a path that was replaced as a whole, if it has one.
    pub fn forget(&self, path: &Path) -> io::Result<()> {
        let record = self.record(&path.canonicalize()?);
        if !record.is_symlink() {
            return Ok(());
        }
        fs::remove_file(record)?;
        File::open(self.state_folder.join(FOLDER))?.sync_all()
    }

    fn record(&self, path: &Path) -> PathBuf {
        let name = format!("{:032x}", XxHash3_128::oneshot(path.as_os_str().as_bytes()));
        self.state_folder.join(FOLDER).join(name)
    }
}
