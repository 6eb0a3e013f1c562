//! A folder of the operating system for this process alone: mode 0700, files 0600, and a lock
//! against other processes.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use skep_host::FileLock;

use super::disk::{Disk, DiskFile};

/// The lock file; always empty.
const LOCK_NAME: &str = "lock";

/// A real folder. The lock is held until the value is dropped.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
    /// The folder itself, kept open to sync its entries.
    dir: File,
    _lock: FileLock,
}

impl RealDisk {
    /// Opens the folder, creating it and its parents with mode 0700 if necessary. An existing
    /// folder's mode is changed to 0700.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`] if another process has it open; otherwise the system's
    /// error.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref().to_path_buf();
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        let dir = File::open(&path)?;
        dir.set_permissions(PermissionsExt::from_mode(0o700))?;
        let lock_path = path.join(LOCK_NAME);
        let lock = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&lock_path)
            .map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", lock_path.display()))
            })?;
        match FileLock::try_new(lock) {
            Ok(lock) => Ok(Self { path, dir, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("{} is in use by another process; stop it first", path.display()),
            )),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns the path of a file in the folder. Names come from this crate only, but one that
    /// would lead out of the folder is rejected anyway.
    fn at(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name.starts_with('.') || name.contains('/') {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{name:?} is not a plain file name"),
            ));
        }
        Ok(self.path.join(name))
    }
}

impl Disk for RealDisk {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        plain(OpenOptions::new().read(true).write(true).open(self.at(name)?)?)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(self.at(name)?)?;
        plain(file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.at(from)?, self.at(to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.at(name)?)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            // A name that is not UTF-8 is not ours.
            if let Ok(name) = entry?.file_name().into_string()
                && name != LOCK_NAME
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.dir.sync_all()
    }

    fn describe(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }
}

#[derive(Debug)]
struct RealFile(File);

/// Wraps a regular file. Rejects anything else that can be opened, such as a device or a named
/// pipe.
fn plain(file: File) -> io::Result<Box<dyn DiskFile>> {
    if file.metadata()?.is_file() {
        Ok(Box::new(RealFile(file)))
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"))
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        // `fdatasync` also writes a changed length; it skips only timestamps.
        self.0.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_private_and_a_second_opener_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a/b");
        let disk = RealDisk::open(&path).unwrap();
        disk.create("file").unwrap().write_at(0, b"x").unwrap();
        let mode = |p: &Path| std::fs::metadata(p).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o700);
        assert_eq!(mode(&path.join("file")), 0o600);
        let error = RealDisk::open(&path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        drop(disk);
        assert_eq!(RealDisk::open(&path).unwrap().list().unwrap(), ["file"]);
    }

    #[test]
    fn a_name_cannot_leave_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(folder.path()).unwrap();
        for name in ["../x", "a/b", "", ".."] {
            assert_eq!(
                disk.create(name).unwrap_err().kind(),
                io::ErrorKind::InvalidInput,
                "{name}"
            );
        }
    }
}
