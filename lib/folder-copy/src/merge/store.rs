//! The content that merges have staged, replaced or removed, in files named by their digests.

use std::{
    cmp::Reverse,
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use tempfile::NamedTempFile;

/// The store keeps this much for rollbacks, however old it is.
const BYTES_MAX: u64 = 2 * super::BYTES_MAX;
/// The store's size limit for recent content: enough to stage the largest merge, and to undo it.
const RECENT_BYTES_MAX: u64 = 2 * super::STAGED_BYTES_MAX;
const RECENT: Duration = Duration::from_secs(6 * 3600);
/// The least space that a file takes.
const PAGE_BYTES: u64 = 4096;

pub struct Store<'p>(&'p Path);

impl<'p> Store<'p> {
    /// Returns the store in `folder`. The folder is only created with the first file.
    pub fn new(folder: &'p Path) -> Store<'p> {
        Store(folder)
    }

    /// `None` if it is missing or cannot be read. The caller checks the digest.
    pub fn get(&self, digest: &[u8]) -> Option<Vec<u8>> {
        fs::read(self.path(digest)).ok()
    }

    pub fn put(&self, digest: &[u8], data: &[u8]) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.0)?;
        let mut file = NamedTempFile::new_in(self.0)?;
        file.write_all(data)?;
        Ok(file.persist(self.path(digest)).map(drop)?)
    }

    pub fn remove(&self, digest: &[u8]) -> io::Result<()> {
        match fs::remove_file(self.path(digest)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Deletes the oldest files beyond the limit.
    pub fn trim(&self) -> io::Result<()> {
        let entries = match fs::read_dir(self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry?;
            let found = entry.metadata()?;
            files.push((Reverse(found.modified()?), found.len().max(PAGE_BYTES), entry.path()));
        }
        files.sort();
        let mut total = 0;
        for (Reverse(modified), bytes, path) in files {
            total += bytes;
            let is_recent = modified.elapsed().is_ok_and(|age| age < RECENT);
            if total > if is_recent { RECENT_BYTES_MAX } else { BYTES_MAX } {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn path(&self, digest: &[u8]) -> PathBuf {
        self.0.join(data_encoding::HEXLOWER.encode(digest))
    }
}
