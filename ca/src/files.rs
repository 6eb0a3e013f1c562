//! The `certificates` folder in a node's state folder. Files are written atomically.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use bytes::Bytes;

use crate::{RootCa, pem::PEM_LEN_MAX, root::RootError};

const FOLDER_MODE: u32 = 0o700;
const PUBLIC_MODE: u32 = 0o644;
const PRIVATE_MODE: u32 = 0o600;

/// A file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}", path.display())]
pub struct FileError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// Why the stored root cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum RootFileError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file does not contain a valid root.
    #[error("{} holds no usable root CA", path.display())]
    Root {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: RootError,
    },
}

/// The folder `certificates`. Methods block on the disk.
#[derive(Clone, Debug)]
pub struct CertificateFolder(PathBuf);

impl CertificateFolder {
    /// Returns the `certificates` folder below a node's state folder. It is created on the first
    /// write, with access for its owner only.
    pub fn below(state: &Path) -> CertificateFolder {
        CertificateFolder(state.join("certificates"))
    }

    /// Returns the path of the root bundle.
    pub fn root(&self) -> PathBuf {
        self.0.join("swarm-root-ca.crt")
    }

    /// Returns the path of the node's certificate with its intermediates.
    pub fn certificate(&self) -> PathBuf {
        self.0.join("swarm-node.crt")
    }

    /// Returns the path of the node's key.
    pub fn key(&self) -> PathBuf {
        self.0.join("swarm-node.key")
    }

    /// Returns the path of the new key during a certificate change. Only a crash leaves that file
    /// behind.
    pub fn next_key(&self) -> PathBuf {
        self.0.join(".swarm-node.key")
    }

    /// Reads the root; `None` if there is no file.
    pub fn read_root(&self, now: SystemTime) -> Result<Option<RootCa>, RootFileError> {
        let path = self.root();
        let Some(pem) = read(&path)? else { return Ok(None) };
        let root = RootCa::from_pem(Bytes::from(pem), now);
        root.map(Some).map_err(|source| RootFileError::Root { path, source })
    }

    /// Writes the root bundle, byte for byte.
    pub fn write_root(&self, root: &RootCa) -> Result<(), FileError> {
        self.write_public(&self.root(), root.pem())
    }

    /// Removes the folder, so that the node can join again. It is renamed first, so that a crash
    /// leaves all of it or nothing.
    pub fn clear(&self) -> Result<(), FileError> {
        let aside = self.0.with_extension("removed");
        let unless_absent = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        };
        let remove = || {
            unless_absent(fs::remove_dir_all(&aside))?;
            unless_absent(fs::rename(&self.0, &aside))?;
            unless_absent(fs::remove_dir_all(&aside))
        };
        remove().map_err(|source| FileError { action: "remove", path: self.0.clone(), source })
    }

    pub(crate) fn write_public(&self, path: &Path, bytes: &[u8]) -> Result<(), FileError> {
        self.write(path, bytes, PUBLIC_MODE)
    }

    pub(crate) fn write_private(&self, path: &Path, bytes: &[u8]) -> Result<(), FileError> {
        self.write(path, bytes, PRIVATE_MODE)
    }

    /// Renames a file of this folder durably.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> Result<(), FileError> {
        fs::rename(from, to).map_err(|source| FileError {
            action: "rename to",
            path: to.into(),
            source,
        })?;
        self.sync()
    }

    /// Writes a file atomically and durably.
    fn write(&self, path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
        let write = || -> io::Result<()> {
            fs::DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(&self.0)?;
            skep_host::replace_file(path, bytes, mode)
        };
        write().map_err(|source| FileError { action: "write", path: path.into(), source })
    }

    fn sync(&self) -> Result<(), FileError> {
        let sync = || match File::open(&self.0) {
            Ok(folder) => folder.sync_all(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        };
        sync().map_err(|source| FileError { action: "make durable", path: self.0.clone(), source })
    }
}

/// Reads a file; `None` if it does not exist. Reads at most the maximum length of PEM.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    let read = || -> io::Result<Vec<u8>> {
        let file = File::open(path)?;
        let mut bytes = Vec::new();
        file.take(PEM_LEN_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    match read() {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(FileError { action: "read", path: path.into(), source }),
    }
}

pub(crate) fn remove(path: &Path) -> Result<(), FileError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(FileError { action: "remove", path: path.into(), source })
        }
        _ => Ok(()),
    }
}
