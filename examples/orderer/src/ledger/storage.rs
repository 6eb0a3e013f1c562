//! The file operations of a ledger, which a simulation replaces.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::Path,
};

use skep_host::FileLock;

/// A file. Reads and writes block.
pub trait Storage: Send + Sync + 'static {
    /// The length of the file.
    fn bytes(&self) -> io::Result<u64>;
    /// Fills the buffer.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Writes all bytes.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Shortens the file.
    fn truncate(&self, bytes: u64) -> io::Result<()>;
    /// Makes all writes durable.
    fn sync(&self) -> io::Result<()>;
}

/// A file in a folder.
pub struct FileStorage(FileLock);

impl FileStorage {
    /// Opens or creates the file, and locks it while this value lives.
    pub fn open(path: &Path) -> io::Result<FileStorage> {
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path)?;
        // Two writers would overwrite each other's blocks.
        let lock = FileLock::try_new(file).map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another process has it open"),
            TryLockError::Error(error) => error,
        })?;
        if let Some(folder) = path.parent() {
            File::open(folder)?.sync_all()?;
        }
        Ok(FileStorage(lock))
    }
}

impl Storage for FileStorage {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.file().metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.file().read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.file().write_all_at(bytes, offset)
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.0.file().set_len(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.file().sync_data()
    }
}
