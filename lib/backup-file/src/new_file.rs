//! Puts a backup in its place only when it is complete: written beside it, synced, read back,
//! renamed.

use std::{
    fs::{self, File},
    io::{self, Seek as _},
    path::{Path, PathBuf},
};

use skep_proto::skep::BackupFacts;
use tempfile::NamedTempFile;

use crate::{BackupError, Passphrase, Reader};

/// The name prefix of unfinished files. Only a crash leaves one behind.
const UNFINISHED: &str = ".skep-backup-";

/// A file that is not in its place yet. Nothing is left of it when it is dropped. Methods block on
/// the disk.
pub struct NewFile {
    file: NamedTempFile,
    path: PathBuf,
    replace: bool,
}

impl NewFile {
    /// Creates the file with mode 0600, in the folder of `path`. With `replace`, a regular file at
    /// `path` is replaced in the end.
    ///
    /// # Errors
    /// The file exists, or cannot be created.
    pub fn create(path: &Path, replace: bool) -> Result<NewFile, BackupError> {
        match fs::symlink_metadata(path) {
            Ok(found) if !replace || !found.is_file() => return Err(BackupError::Exists),
            _ => {}
        }
        let action = format!("create a file in {}", folder(path).display());
        // The library gives new files mode 0600.
        let file = tempfile::Builder::new().prefix(UNFINISHED).tempfile_in(folder(path));
        let file = file.map_err(BackupError::io(action))?;
        Ok(NewFile { file, path: path.to_owned(), replace })
    }

    /// Returns the temporary file to write to.
    pub fn file(&self) -> &File {
        self.file.as_file()
    }

    /// Syncs the file, reads it back, and puts it in its place. Returns its facts and its size.
    ///
    /// # Errors
    /// The disk failed, or something else took the place meanwhile.
    pub fn keep(
        mut self,
        passphrase: Option<&Passphrase>,
    ) -> Result<(BackupFacts, u64), BackupError> {
        let failed = || BackupError::io(format!("write {}", self.path.display()));
        self.file.as_file().sync_all().map_err(failed())?;
        let bytes = self.file.as_file().metadata().map_err(failed())?.len();
        let failure = failed();
        self.file.as_file_mut().rewind().map_err(failure)?;
        let facts = Reader::open(self.file.as_file(), passphrase)?.verify()?;
        let NewFile { file, path, replace } = self;
        let placed = if replace { file.persist(&path) } else { file.persist_noclobber(&path) };
        placed.map_err(|error| match error.error.kind() {
            io::ErrorKind::AlreadyExists => BackupError::Exists,
            _ => BackupError::io(format!("rename a file to {}", path.display()))(error.error),
        })?;
        let synced = File::open(folder(&path)).and_then(|folder| folder.sync_all());
        synced.map_err(BackupError::io(format!("sync the folder of {}", path.display())))?;
        Ok((facts, bytes))
    }
}

fn folder(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
