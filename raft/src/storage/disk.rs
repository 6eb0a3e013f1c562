//! The disk as the storage code sees it: one flat folder of files.
//!
//! All disk access goes through these two traits, so that tests can use a disk that loses, tears
//! and corrupts data and runs full ([`SimDisk`](super::sim_disk::SimDisk)). They guarantee no more
//! than POSIX: written data is durable only after [`DiskFile::sync`], and a created, renamed or
//! removed name only after [`Disk::sync_dir`]. Calls block; make them on the log writer's thread,
//! never in an async task.

use std::fmt;
use std::io;

/// A folder without subfolders.
pub trait Disk: fmt::Debug + Send + Sync + 'static {
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no such file; otherwise the disk's error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Creates an empty file, or truncates an existing one. The name is durable after
    /// [`Disk::sync_dir`].
    ///
    /// # Errors
    /// The disk's error.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Renames `from` to `to`, replacing `to`. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// The disk's error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// The disk's error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the sorted names of all entries of the folder. An entry that is not a regular file
    /// fails to open later, with an error that says what it is.
    ///
    /// # Errors
    /// The disk's error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes creations, renames and removals durable.
    ///
    /// # Errors
    /// The disk's error. It is then unknown which names are durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the file's full path, for use in messages.
    fn describe(&self, name: &str) -> String;
}

/// An open file with positional reads and writes. Handles can be shared, and see each other's
/// writes.
pub trait DiskFile: fmt::Debug + Send + Sync + 'static {
    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// The disk's error.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the file is empty.
    ///
    /// # Errors
    /// The disk's error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `out` from `offset`.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the file ends before `out` is full; otherwise the disk's
    /// error.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Writes all of `data` at `offset`, growing the file if necessary. Durable after
    /// [`DiskFile::sync`].
    ///
    /// # Errors
    /// The disk's error.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros. Durable after [`DiskFile::sync`].
    ///
    /// # Errors
    /// The disk's error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes the contents and the length durable.
    ///
    /// # Errors
    /// The disk's error. Writes since the last successful sync may then be lost, even if reads
    /// still return them and a later sync succeeds. So the caller must stop.
    fn sync(&self) -> io::Result<()>;
}

/// Reads a whole small file.
///
/// # Errors
/// The disk's error; [`io::ErrorKind::FileTooLarge`] if the file is longer than `len_max` bytes.
pub fn read_all(file: &dyn DiskFile, len_max: u64) -> io::Result<Vec<u8>> {
    let len = file.len()?;
    if len > len_max {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("{len} bytes where at most {len_max} are expected"),
        ));
    }
    // The cast cannot truncate: `len_max` is far below any `usize` here.
    let mut data = vec![0; len as usize];
    file.read_at(0, &mut data)?;
    Ok(data)
}

/// Replaces the file `name` atomically: after a crash it is either the old or the new one.
///
/// # Errors
/// The disk's error.
pub fn write_atomically(disk: &dyn Disk, name: &str, data: &[u8]) -> io::Result<()> {
    let temp = format!("{name}{TEMP_SUFFIX}");
    let file = disk.create(&temp)?;
    file.write_at(0, data)?;
    file.sync()?;
    disk.rename(&temp, name)?;
    disk.sync_dir()
}

/// Suffix of temporary files. A file with this suffix is incomplete and is removed when the folder
/// is opened.
pub const TEMP_SUFFIX: &str = ".new";
