//! The errors of Control methods, and their conversion to gRPC statuses.
//!
//! Engines turn the codes into HTTP, and some clients match on texts, so both are part of the
//! contract: missing is NotFound, taken is AlreadyExists, malformed and "still in use" are
//! InvalidArgument, what the cluster's state does not allow is FailedPrecondition, and a stale
//! version is Unknown with the text "update out of sequence".

use skep_objects::{quote::shown, volumes::cluster_volumes::EngineTooOld};
use skep_proto::reason::{self, MAY_HAVE_HAPPENED, Reason};
use skep_raft_group::RaftGroupError;
use skep_records::{ReadError, RecordError};
use skep_store::{Kind, Refusal, StoreError, UpdateError};
use tonic::{Code, Status};

use super::validate::Invalid;

/// The longest text of a status, in bytes: it travels in a header, and percent-encoded.
const STATUS_TEXT_MAX: usize = 1024;

/// Why a Control method failed. Unless it says otherwise nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The request is malformed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// There is no such object.
    #[error("{kind} {key} not found")]
    NotFound {
        /// The kind of object that was looked up.
        kind: Kind,
        /// The id or name that was asked for.
        key: String,
    },
    /// The name or id is taken.
    #[error("{what} already exists")]
    Exists {
        /// The object that is there, with its kind.
        what: String,
    },
    /// The state of the cluster does not allow it.
    #[error("{0}")]
    Precondition(String),
    /// The caller may not do this.
    #[error("{0}")]
    Denied(String),
    /// The user may not do this.
    #[error(transparent)]
    Access(#[from] skep_access::Refusal),
    /// A member that should be there is not.
    #[error("{0}")]
    Absent(String),
    /// The store's own refusal.
    #[error(transparent)]
    Store(StoreError),
    /// The write will not be made.
    #[error("nothing was written: {0}")]
    Refused(Refusal),
    /// The write may or may not have been made.
    #[error(
        "leadership was lost while the write was in flight: it {MAY_HAVE_HAPPENED}; look before trying again"
    )]
    Unknown,
    /// The raft group did not confirm that this manager is up to date.
    #[error("this manager cannot read the swarm's state now: {message}")]
    Unreadable {
        /// The error of the raft group.
        message: String,
        /// Whether the cause is that another manager is the leader.
        is_not_leader: bool,
    },
    /// Something that the cluster cannot be without is missing.
    #[error("{0}")]
    Internal(String),
}

impl ControlError {
    /// An InvalidArgument with the text.
    pub fn argument(text: impl Into<String>) -> ControlError {
        ControlError::Invalid(Invalid::Argument(text.into()))
    }

    /// An Unimplemented with the text.
    pub fn unsupported(text: impl Into<String>) -> ControlError {
        ControlError::Invalid(Invalid::Unsupported(text.into()))
    }

    /// There is no object of the kind with this id or name.
    pub fn not_found(kind: Kind, key: &str) -> ControlError {
        let key = if key.len() <= 64 && key.bytes().all(|b| b.is_ascii_graphic()) {
            key.to_owned()
        } else {
            shown(key)
        };
        ControlError::NotFound { kind, key }
    }

    fn reason(&self) -> Option<Reason> {
        match self {
            ControlError::Store(StoreError::OutOfSequence { .. }) => Some(Reason::VersionConflict),
            ControlError::Refused(refusal) => refusal.reason(),
            ControlError::Unreadable { is_not_leader: true, .. } => Some(Reason::NotLeader),
            ControlError::Unknown => Some(Reason::OutcomeUnknown),
            _ => None,
        }
    }

    fn code(&self) -> Code {
        match self {
            ControlError::Invalid(Invalid::Argument(_)) => Code::InvalidArgument,
            ControlError::Invalid(Invalid::Unsupported(_)) => Code::Unimplemented,
            ControlError::Invalid(Invalid::Forbidden(_)) => Code::PermissionDenied,
            ControlError::NotFound { .. } | ControlError::Absent(_) => Code::NotFound,
            ControlError::Exists { .. } => Code::AlreadyExists,
            ControlError::Denied(_) => Code::PermissionDenied,
            ControlError::Access(refusal) => Status::from(refusal.clone()).code(),
            ControlError::Precondition(_) => Code::FailedPrecondition,
            // Peers know a stale version by its text; its code is what an error without one gets.
            ControlError::Store(StoreError::OutOfSequence { .. }) => Code::Unknown,
            ControlError::Store(_) => Code::InvalidArgument,
            ControlError::Refused(Refusal::TooLarge) => Code::ResourceExhausted,
            ControlError::Refused(_) | ControlError::Unreadable { .. } => Code::Unavailable,
            ControlError::Unknown => Code::Unknown,
            ControlError::Internal(_) => Code::Internal,
        }
    }
}

impl From<ReadError> for ControlError {
    fn from(error: ReadError) -> ControlError {
        ControlError::Precondition(error.to_string())
    }
}

impl From<EngineTooOld> for ControlError {
    fn from(error: EngineTooOld) -> ControlError {
        ControlError::Precondition(error.to_string())
    }
}

impl From<RecordError> for ControlError {
    fn from(error: RecordError) -> ControlError {
        match error {
            RecordError::Unreadable(error) => error.into(),
            RecordError::Store(error) => error.into(),
        }
    }
}

impl From<StoreError> for ControlError {
    fn from(error: StoreError) -> ControlError {
        match error {
            StoreError::NotFound { kind, id } => ControlError::not_found(kind, &id),
            StoreError::Exists { kind, id } => {
                ControlError::Exists { what: format!("{kind} {id}") }
            }
            StoreError::NameConflict { kind, name } => {
                // Clients match on this text.
                let conflict = match kind {
                    Kind::Service => "name conflicts with an existing object: ",
                    _ => "",
                };
                ControlError::Exists { what: format!("{conflict}{kind} {name}") }
            }
            StoreError::UnregisteredKind { resource_kind, .. } => ControlError::argument(format!(
                "resource: kind {} is not registered; create an extension of that name first",
                shown(&resource_kind)
            )),
            error => ControlError::Store(error),
        }
    }
}

impl From<UpdateError<ControlError>> for ControlError {
    fn from(error: UpdateError<ControlError>) -> ControlError {
        match error {
            UpdateError::Aborted(error) => error,
            UpdateError::Refused(why) => ControlError::Refused(why),
            UpdateError::Unknown => ControlError::Unknown,
        }
    }
}

impl From<RaftGroupError> for ControlError {
    fn from(error: RaftGroupError) -> ControlError {
        let is_not_leader = matches!(error, RaftGroupError::NotLeader);
        ControlError::Unreadable { message: error.to_string(), is_not_leader }
    }
}

impl From<ControlError> for Status {
    fn from(error: ControlError) -> Status {
        let mut text = error.to_string();
        if text.len() > STATUS_TEXT_MAX {
            let end =
                (0..=STATUS_TEXT_MAX).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0);
            text.truncate(end);
        }
        reason::status(error.code(), text, error.reason())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_has_its_code_and_text() {
        let stale =
            StoreError::OutOfSequence { kind: Kind::Node, id: "a".into(), stored: 2, given: 1 };
        let taken = StoreError::NameConflict { kind: Kind::Service, name: "web".into() };
        let gone = StoreError::NotFound { kind: Kind::Secret, id: "a".into() };
        let unregistered =
            StoreError::UnregisteredKind { id: "a".into(), resource_kind: "k".into() };

        for (error, code, text) in [
            (ControlError::argument("no"), Code::InvalidArgument, "no"),
            (ControlError::unsupported("no"), Code::Unimplemented, "no"),
            (ControlError::Invalid(Invalid::Forbidden("no".into())), Code::PermissionDenied, "no"),
            (ControlError::not_found(Kind::Node, "abc"), Code::NotFound, "node abc not found"),
            (ControlError::not_found(Kind::Node, "a b"), Code::NotFound, "node \"a b\" not found"),
            (stale.into(), Code::Unknown, "update out of sequence"),
            (
                taken.into(),
                Code::AlreadyExists,
                "name conflicts with an existing object: service web already exists",
            ),
            (gone.into(), Code::NotFound, "secret a not found"),
            (
                unregistered.into(),
                Code::InvalidArgument,
                "resource: kind \"k\" is not registered; create an extension of that name first",
            ),
            (ControlError::Precondition("not now".into()), Code::FailedPrecondition, "not now"),
            (
                ControlError::Refused(Refusal::NotLeader),
                Code::Unavailable,
                "nothing was written: this manager is not the leader of the raft group",
            ),
            (
                ControlError::Refused(Refusal::TooLarge),
                Code::ResourceExhausted,
                "nothing was written: raft: raft message is too large and can't be sent",
            ),
            (
                ControlError::Unknown,
                Code::Unknown,
                "leadership was lost while the write was in flight: it may or may not have been carried out; look before \
                 trying again",
            ),
            (
                RaftGroupError::NotLeader.into(),
                Code::Unavailable,
                "this manager cannot read the swarm's state now: this manager is not the leader of the raft group",
            ),
        ] {
            let status = Status::from(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }

    #[test]
    fn a_text_fits_a_header() {
        let status = Status::from(ControlError::argument("ü".repeat(10_000)));
        assert_eq!(status.message().len(), STATUS_TEXT_MAX);
    }
}
