//! Errors of the store, one enum per operation.
//!
//! Peers match on the texts of [`StoreError`], which are SwarmKit's, letter for letter. So the
//! affected object is named in the error's fields, not in its text.

use skep_proto::{
    ids::InvalidId,
    reason::{MAY_HAVE_HAPPENED, Reason},
};

use crate::{Kind, Refusal};

/// Why a transaction cannot make a change. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The id is in use.
    #[error("object already exists")]
    Exists { kind: Kind, id: String },
    /// Another object of the kind has this name, ignoring case.
    #[error("name conflicts with an existing object")]
    NameConflict { kind: Kind, name: String },
    /// No object has this id.
    #[error("object does not exist")]
    NotFound { kind: Kind, id: String },
    /// The object was changed since the caller read it. Read it again.
    #[error("update out of sequence")]
    OutOfSequence { kind: Kind, id: String, stored: u64, given: u64 },
    /// There is no extension for this resource kind.
    #[error("object kind is unregistered")]
    UnregisteredKind { id: String, resource_kind: String },
    /// Resources of the extension's kind still exist.
    #[error("cannot delete extension because objects of this type exist in the data store")]
    ExtensionInUse { id: String, name: String },
    /// Extensions are immutable.
    #[error("extensions are immutable")]
    ExtensionImmutable { id: String },
    /// The id is not valid.
    #[error("{kind} cannot be stored: {source}")]
    InvalidId { kind: Kind, source: InvalidId },
}

/// Why [`update`](crate::Store::update) failed. [`may_commit`](UpdateError::may_commit) tells
/// whether the write may still be committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError<E> {
    /// The closure returned this error. Nothing was written.
    #[error(transparent)]
    Aborted(E),
    /// The write was not made and never will be.
    #[error("the write was not made: {0}")]
    Refused(#[from] Refusal),
    /// Leadership was lost, or another manager wrote, while the entry was in flight. The write may
    /// or may not be committed: read again before you retry.
    #[error("leadership was lost while the write was in flight: it {MAY_HAVE_HAPPENED}")]
    Unknown,
}

impl<E> UpdateError<E> {
    /// Returns the reason that the caller of the write gets with its error.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            UpdateError::Aborted(_) => None,
            UpdateError::Refused(refusal) => refusal.reason(),
            UpdateError::Unknown => Some(Reason::OutcomeUnknown),
        }
    }

    /// Returns whether the write may still be committed.
    pub fn may_commit(&self) -> bool {
        matches!(self, UpdateError::Unknown)
    }

    /// Converts the closure's error type.
    pub fn map<F>(self, with: impl FnOnce(E) -> F) -> UpdateError<F> {
        match self {
            UpdateError::Aborted(error) => UpdateError::Aborted(with(error)),
            UpdateError::Refused(why) => UpdateError::Refused(why),
            UpdateError::Unknown => UpdateError::Unknown,
        }
    }
}

/// Why a log entry is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The entry cannot be decoded.
    #[error("the entry is not an InternalRaftRequest")]
    Malformed(#[from] prost::DecodeError),
    /// The entry is compressed, and cannot be decompressed.
    #[error("the packed entry cannot be unpacked: {0}")]
    Packed(String),
    /// An action without an object, or with an object of an unknown kind.
    #[error("action {position} has no target of a known kind")]
    UnknownTarget { position: usize },
    /// An action other than create, update or remove.
    #[error("action {position} on {kind} {id} is of unknown kind {action}")]
    UnknownAction { position: usize, kind: Kind, id: String, action: i32 },
    /// The action conflicts with the stored objects.
    #[error("action {position}, {action} of {kind} {id}, failed")]
    Action { position: usize, action: &'static str, kind: Kind, id: String, source: StoreError },
}

/// Why a committed entry could not be applied. This replica has diverged: stop it, remove it, and
/// join again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The entry conflicts with this replica's state. None of it was applied.
    #[error(
        "log entry {index} cannot be applied to the store: this replica differs from the others"
    )]
    Entry { index: u64, source: EntryError },
    /// The entry was already applied, or is covered by a snapshot.
    #[error("log entry {index} comes after entry {applied} was applied")]
    OutOfOrder { index: u64, applied: u64 },
}

/// Why a snapshot could not be restored. The store is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot cannot be decoded.
    #[error("the snapshot is not a docker.swarmkit.v1.Snapshot")]
    Malformed(#[from] prost::DecodeError),
    /// The snapshot has an unsupported format version.
    #[error(
        "the snapshot has version {version}, but only version 0 is known: a newer program wrote it"
    )]
    UnknownVersion { version: i32 },
    /// An object conflicts with others in the snapshot.
    #[error("{kind} {id} of the snapshot cannot be restored")]
    Object { kind: Kind, id: String, source: StoreError },
}

/// Why a watch cannot start at a version. Start again from a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResumeError {
    /// The commits after that version are no longer in the history.
    #[error(
        "changes since version {asked} are no longer kept: the oldest version to resume from is {oldest}"
    )]
    Compacted { asked: u64, oldest: u64 },
    /// This manager has not reached that version yet.
    #[error("version {asked} is ahead of this manager, which is at {newest}")]
    Ahead { asked: u64, newest: u64 },
}

/// The watcher was too slow and has missed commits. Start again from a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the watcher fell behind and missed changes: start again from a view")]
pub struct Lagged;
