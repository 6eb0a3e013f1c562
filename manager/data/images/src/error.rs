//! Why work with images fails.

use std::io;

use skep_oci::{InvalidImage, digest::short, piece::DamagedPiece};
use skep_proto::reason::Reason;
use skep_raft_group::RaftGroupError;
use skep_records::{ReadError, RecordError};
use skep_store::{StoreError, UpdateError};
use tonic::Status;

pub type Result<T> = std::result::Result<T, ImageError>;

/// The error of an operation on images.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The state of the swarm does not allow it.
    #[error("{0}")]
    Refused(String),
    /// The blob with this digest is not there.
    #[error("blob {} is missing; send the image again", short(.0))]
    Missing(String),
    /// The content of the blob with this digest was another one.
    #[error("blob {} is damaged: its content differs from its digest", short(.0))]
    Damaged(String),
    /// The images would exceed their quota, or the disk would be too full.
    #[error("{0}")]
    NoRoom(String),
    /// The files cannot be read or written.
    #[error("cannot use the manager's folder of images: {0}")]
    Disk(io::Error),
    /// A repetition may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// Like `Interrupted`, but a write was in flight, and may have been committed.
    #[error("{0}")]
    OutcomeUnknown(String),
}

impl From<ImageError> for Status {
    fn from(error: ImageError) -> Status {
        let text = error.to_string();
        match error {
            ImageError::Invalid(_) => Status::invalid_argument(text),
            ImageError::Missing(_) => Status::not_found(text),
            ImageError::Damaged(_) => Status::data_loss(text),
            ImageError::Refused(_) | ImageError::NoRoom(_) | ImageError::Disk(_) => {
                Status::failed_precondition(text)
            }
            ImageError::Interrupted(_) => Status::unavailable(text),
            ImageError::OutcomeUnknown(_) => {
                Reason::OutcomeUnknown.attach(Status::unavailable(text))
            }
        }
    }
}

impl From<io::Error> for ImageError {
    fn from(error: io::Error) -> ImageError {
        if [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&error.kind()) {
            return ImageError::NoRoom("a manager's disk is full; free some space there".into());
        }
        ImageError::Disk(error)
    }
}

impl From<InvalidImage> for ImageError {
    fn from(error: InvalidImage) -> ImageError {
        ImageError::Invalid(error.0)
    }
}

impl From<DamagedPiece> for ImageError {
    fn from(error: DamagedPiece) -> ImageError {
        ImageError::Invalid(error.to_string())
    }
}

impl From<ReadError> for ImageError {
    fn from(error: ReadError) -> ImageError {
        ImageError::Refused(error.to_string())
    }
}

impl From<skep_deployer::Refused> for ImageError {
    fn from(error: skep_deployer::Refused) -> ImageError {
        ImageError::Refused(error.0)
    }
}

impl From<StoreError> for ImageError {
    fn from(error: StoreError) -> ImageError {
        ImageError::Interrupted(error.to_string())
    }
}

impl From<UpdateError<ImageError>> for ImageError {
    fn from(error: UpdateError<ImageError>) -> ImageError {
        match error {
            UpdateError::Aborted(error) => error,
            UpdateError::Unknown => Self::OutcomeUnknown(error.to_string()),
            error => ImageError::Interrupted(error.to_string()),
        }
    }
}

impl From<RaftGroupError> for ImageError {
    fn from(error: RaftGroupError) -> ImageError {
        ImageError::Interrupted(error.to_string())
    }
}

impl From<RecordError> for ImageError {
    fn from(error: RecordError) -> ImageError {
        match error {
            RecordError::Unreadable(error) => error.into(),
            RecordError::Store(error) => error.into(),
        }
    }
}
