//! A lock on a file against other processes.

use std::fs::{File, TryLockError};

/// Holds the advisory lock of a file until it is dropped, or the process ends in any way.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks the file, without waiting.
    ///
    /// # Errors
    /// [`TryLockError::WouldBlock`] if it is locked already; otherwise the system's error.
    pub fn try_new(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock()?;
        Ok(FileLock(file))
    }

    /// Returns the locked file.
    pub fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process that another thread is starting has a copy of the
        // descriptor until its `exec`.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_while_a_copy_of_its_descriptor_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lock = || FileLock::try_new(File::open(file.path()).unwrap());
        let first = lock().unwrap();
        let _inherited = first.file().try_clone().unwrap();
        assert!(matches!(lock(), Err(TryLockError::WouldBlock)));
        drop(first);
        lock().unwrap();
    }
}
