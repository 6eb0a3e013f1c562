//! The error of requests and operations.

use skep_proto::{reason::Reason, skep::BackupFailure, swarmkit::Volume};
use skep_records::{ReadError, RecordError};
use skep_restic::ResticError;
use skep_store::{By, StoreError, Tables, UpdateError};
use tonic::Status;

/// The error of an operation on a volume.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VolumeError {
    /// No node is known to have the volume.
    #[error("no such volume: {0} (see 'skep volume ls')")]
    NotFound(String),
    /// Another attempt would end in the same way.
    #[error("{0}")]
    Refused(String),
    /// A refusal like `Refused`, with a cause that affects how backups proceed.
    #[error("{1}")]
    Backup(BackupFailure, String),
    /// The user may not do this.
    #[error("{0}")]
    Denied(String),
    /// A node or the leader was away, so another attempt may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// Like `Interrupted`, but a write was in flight, and may have been committed.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// The swarm has no repository for backups.
    #[error(
        "the swarm has no repository for backups; add one with 'skep backup repository add --password-file FILE URL'"
    )]
    NoRepository,
    /// The operator has cancelled the operation.
    #[error("it was cancelled")]
    Cancelled,
    /// A record cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl VolumeError {
    /// Returns the error for a name that matches no local volume.
    pub(crate) fn not_found(tables: &Tables, name: &str, shown: String) -> VolumeError {
        if tables.find_one::<Volume>(By::Name(name.into())).is_none() {
            return VolumeError::NotFound(shown);
        }
        VolumeError::Refused(format!(
            "{name} is a cluster volume, not a local one; see 'docker volume'"
        ))
    }
}

/// The result of a request or an operation.
pub type Result<T> = std::result::Result<T, VolumeError>;

/// Fails with [`VolumeError::Refused`].
pub fn refuse<T>(why: impl Into<String>) -> Result<T> {
    Err(VolumeError::Refused(why.into()))
}

impl From<ReadError> for VolumeError {
    fn from(error: ReadError) -> Self {
        Self::Record(error.into())
    }
}

impl From<ResticError> for VolumeError {
    fn from(error: ResticError) -> Self {
        match error {
            ResticError::Damaged(_) => Self::Backup(BackupFailure::Damage, error.to_string()),
            ResticError::AppendOnly(_) => {
                Self::Backup(BackupFailure::AppendOnly, error.to_string())
            }
            _ => Self::Refused(error.to_string()),
        }
    }
}

impl From<StoreError> for VolumeError {
    fn from(error: StoreError) -> Self {
        Self::Record(error.into())
    }
}

impl From<UpdateError<VolumeError>> for VolumeError {
    fn from(error: UpdateError<VolumeError>) -> Self {
        match error {
            UpdateError::Aborted(error) => error,
            UpdateError::Unknown => Self::OutcomeUnknown(error.to_string()),
            error => Self::Interrupted(error.to_string()),
        }
    }
}

impl From<VolumeError> for Status {
    fn from(error: VolumeError) -> Status {
        match error {
            VolumeError::NotFound(_) | VolumeError::NoRepository => {
                Status::not_found(error.to_string())
            }
            VolumeError::Denied(_) => Status::permission_denied(error.to_string()),
            VolumeError::Interrupted(_) => Status::aborted(error.to_string()),
            VolumeError::OutcomeUnknown(_) => {
                Reason::OutcomeUnknown.attach(Status::aborted(error.to_string()))
            }
            _ => Status::failed_precondition(error.to_string()),
        }
    }
}
