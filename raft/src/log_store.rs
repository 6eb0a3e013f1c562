//! The storage interface of a node: a trait and its data types.
//!
//! [`LogStore`] is called from the log writer's thread only, one call at a time, in the order of
//! the core's requests. A [`SnapshotStage`] writes snapshots on another thread in parallel. A call
//! returns when its effect is durable. Every error is final: the node stops, because after a failed
//! write or fsync the contents of the disk are unknown.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::{KeyId, Keyring, Member, RaftId, SnapshotContents, SnapshotError};

/// The type of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntryKind {
    /// A proposal's data, or empty: the entry that a new leader appends to commit earlier ones.
    Normal,
    /// An encoded `raftpb.ConfChange` with wire numbering.
    ConfChange,
    /// An encoded `raftpb.ConfChangeV2`. Never proposed here; kept unchanged if a peer's log has
    /// one.
    ConfChangeV2,
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The index, starting at 1.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// The type of `data`.
    pub kind: EntryKind,
    /// The payload. It may contain secrets, so it is encrypted on disk and never printed.
    pub data: Bytes,
}

/// The state that a member must never lose (Raft paper, figure 2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term seen.
    pub term: u64,
    /// The vote in that term.
    pub vote: Option<RaftId>,
    /// The highest index known to be committed. It may be outdated on disk, since a new commit
    /// index alone causes no write.
    pub commit: u64,
}

/// This member's identity. Written once, before anything else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// This member, with its assigned raft id.
    pub own: Member,
    /// The members reported when it joined; empty for the first member. Used to find peers until
    /// the log or a snapshot names them.
    pub peers: Vec<Member>,
}

/// Describes a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last included entry.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Raft's configuration at that point.
    pub voters: Vec<RaftId>,
}

/// The state machine and the membership at one index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The snapshot's position in the log, and the voters at that point.
    pub meta: SnapshotMeta,
    /// The encoded state machine. It contains secrets, so it is encrypted on disk.
    pub data: Bytes,
}

/// A snapshot that is written but not valid until [`LogStore::save_snapshot`].
#[derive(Debug)]
pub struct StagedSnapshot {
    /// The snapshot's position in the log, and the voters at that point.
    pub meta: SnapshotMeta,
    /// File size.
    pub file_bytes: u64,
    /// The key that encrypted it.
    pub key: KeyId,
}

/// Why writing a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// Encoding failed, or the file could not be created or written. No other data is affected.
    #[error(transparent)]
    Contents(#[from] SnapshotError),
    /// The storage failed and its contents are unknown, as after a failed sync. The node stops.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Changes that are made durable atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// A snapshot from the leader. It replaces the stored one **and the whole log**, before the
    /// entries are appended.
    pub snapshot: Option<Snapshot>,
    /// The new hard state, if changed.
    pub hard_state: Option<HardState>,
    /// Consecutive entries. They replace the stored log from the first one's index on.
    pub entries: Vec<Entry>,
}

impl Batch {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.snapshot.is_none() && self.hard_state.is_none() && self.entries.is_empty()
    }
}

/// The stored state that a restart loads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// This member's identity.
    pub identity: Identity,
    /// The last hard state written.
    pub hard_state: HardState,
    /// The newest snapshot.
    pub snapshot: Option<Snapshot>,
    /// The log in order, without gaps. It starts at most one entry after the snapshot's index,
    /// possibly earlier.
    pub entries: Vec<Entry>,
}

/// Disk usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Size of the log file, including preallocated space.
    pub log_bytes: u64,
    /// Size of the newest snapshot's file.
    pub snapshot_bytes: u64,
}

/// The cause of an error that left the disk as it was.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NothingWritten(String);

impl StorageError {
    pub(crate) fn nothing_written(action: &str, reason: String) -> StorageError {
        StorageError::Io {
            action: action.to_owned(),
            source: io::Error::other(NothingWritten(reason)),
        }
    }

    /// Marks this error as permanent.
    pub(crate) fn into_final(self) -> StorageError {
        match self {
            StorageError::Io { action, source } => StorageError::Io {
                action,
                source: io::Error::new(source.kind(), source.to_string()),
            },
            other => other,
        }
    }

    /// Returns whether the failed operation changed nothing, and may be retried.
    pub fn is_transient(&self) -> bool {
        let StorageError::Io { source, .. } = self else { return false };
        source.get_ref().is_some_and(|cause| cause.is::<NothingWritten>())
    }
}

/// Why a storage operation failed. Final for the running node, unless it [is
/// transient](Self::is_transient).
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system returned an error.
    #[error("cannot {action}: {source}")]
    Io {
        /// The operation and the file.
        action: String,
        /// The system's error.
        source: io::Error,
    },
    /// Stored data is corrupt.
    #[error("{what} is damaged: {detail}")]
    Damaged {
        /// The damaged object: a file, an entry index, or a snapshot index.
        what: String,
        /// A description of the damage, with advice for the operator.
        detail: String,
    },
    /// A record was encrypted with a key that is not in the keyring.
    #[error(
        "{what} is sealed with key {key}, which is not among the keys given; give the key that was in use when it was written"
    )]
    UnknownKey {
        /// A description of the record that cannot be decrypted.
        what: String,
        /// The ID of the missing key.
        key: KeyId,
    },
    /// The state folder has an unsupported format version.
    #[error(
        "{what} has format version {found}, which this version cannot read (it reads {supported})"
    )]
    UnknownFormat {
        /// The file.
        what: String,
        /// The format version that the file has.
        found: u32,
        /// The supported version.
        supported: u32,
    },
    /// Another process uses the folder.
    #[error("cannot {what}: another process uses the folder")]
    InUse {
        /// The operation and the file.
        what: String,
    },
    /// The caller violated the trait's contract.
    #[error("the log store was misused: {0}")]
    Misuse(String),
}

/// Writes this member's own snapshots, which may be large, while the log continues.
pub trait SnapshotStage: Send + Sync {
    /// Writes a snapshot to a temporary file, durably. One at a time. Replaces a staged snapshot
    /// that was not saved.
    fn stage(
        &self,
        meta: SnapshotMeta,
        contents: SnapshotContents,
    ) -> Result<StagedSnapshot, StageError>;
}

/// The durable log of one member.
///
/// Calls block; the node makes them from a dedicated thread. After an error no further call is
/// made, with two exceptions: an error of `read_snapshot` is not final, and a write that failed
/// without changing the disk may be retried.
pub trait LogStore: Send + 'static {
    /// Loads the stored state, or returns `None` if [`create`](Self::create) was never completed.
    /// Called once, before any other method.
    fn load(&mut self) -> Result<Option<Recovered>, StorageError>;

    /// Creates an empty log for this member. Replaces what an incomplete `create` left behind. An
    /// existing log is not replaced: [`StorageError::Misuse`].
    fn create(&mut self, identity: &Identity) -> Result<(), StorageError>;

    /// Assigns the log to another member. Used to recover alone after the group has removed this
    /// one.
    fn set_identity(&mut self, _: &Identity) -> Result<(), StorageError> {
        Err(StorageError::Misuse("this log stays with its member".to_owned()))
    }

    /// Writes a batch atomically, with one fsync of the log.
    fn append(&mut self, batch: &Batch) -> Result<(), StorageError>;

    /// Returns the writer for snapshots that [`save_snapshot`](Self::save_snapshot) then stores.
    fn snapshot_stage(&self) -> Arc<dyn SnapshotStage>;

    /// Makes a staged snapshot the newest one. The log is not changed. Returns false, and discards
    /// the snapshot, if a leader's newer snapshot has been stored meanwhile or the key was rotated.
    fn save_snapshot(&mut self, staged: StagedSnapshot) -> Result<bool, StorageError>;

    /// Reads the newest snapshot, to send it to a follower. The only call whose error is not final:
    /// nothing was written, and a new snapshot can replace a damaged one.
    fn read_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError>;

    /// Drops entries up to and including `through`, which is never beyond the newest snapshot's
    /// index.
    fn compact(&mut self, through: u64) -> Result<(), StorageError>;

    /// Rotates the keys. After it returns, everything new is encrypted with the keyring's current
    /// key. Existing entries and snapshots are not rewritten, since a large snapshot would delay
    /// the log. So the keyring must still contain every key of [`keys_in_use`](Self::keys_in_use);
    /// otherwise the result is [`StorageError::UnknownKey`] and nothing changes.
    fn rotate(&mut self, keys: Keyring) -> Result<(), StorageError>;

    /// Returns the ids of the keys that encrypt any data on disk. After [`rotate`](Self::rotate), a
    /// saved snapshot and a compaction, only the current key remains, and older keys can be
    /// discarded.
    fn keys_in_use(&self) -> BTreeSet<KeyId>;

    /// Returns the disk usage. Must be cheap; an estimate is enough.
    fn sizes(&self) -> Sizes;
}
