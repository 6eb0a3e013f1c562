//! Why a backup cannot be written or used.

use std::io;

/// Why a backup cannot be written or used. The caller adds the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The system returned an error.
    #[error("cannot {action}: {source}")]
    Io {
        /// The operation and the file.
        action: String,
        /// The system's error.
        source: io::Error,
    },
    /// The file exists, and the caller did not say to replace it.
    #[error("the file exists; choose another name, or replace it with --force")]
    Exists,
    /// The file has no bytes.
    #[error("it is empty; use another backup")]
    Empty,
    /// Another kind of file.
    #[error("not a backup of a swarm, or its first bytes are damaged")]
    NotABackup,
    /// Written by a newer version.
    #[error(
        "format version {found} is not supported (this program reads version {supported}); use a newer one"
    )]
    UnknownVersion {
        /// The file's version.
        found: u32,
        /// The supported version.
        supported: u32,
    },
    /// A part of the file is not as it was written.
    #[error("{0} is damaged; use another backup")]
    Damaged(String),
    /// The file is shorter than it was written.
    #[error("incomplete: the file ends in {0}; use another backup")]
    CutOff(String),
    /// The file is longer than it was written.
    #[error("damaged: there is more data after the end of the backup")]
    TrailingData,
    /// The file is sealed, and there is no passphrase.
    #[error("the backup is sealed; set --passphrase-file")]
    NeedsPassphrase,
    /// A passphrase was given, but the file is not sealed. It may have been replaced.
    #[error("the backup is not sealed; leave --passphrase-file out if that is expected")]
    NotSealed,
    /// The passphrase is not the one that the backup was encrypted with.
    #[error("wrong passphrase")]
    WrongPassphrase,
    /// The passphrase file has none.
    #[error("no passphrase found: write it on one line; lines that begin with # are comments")]
    NoPassphrase,
    /// The content is whole, but makes no sense.
    #[error("the content cannot be used: {0}")]
    Content(String),
}

impl BackupError {
    /// Turns an error of the system during `action` into an error of a backup.
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> BackupError {
        let action = action.into();
        move |source| BackupError::Io { action, source }
    }
}
