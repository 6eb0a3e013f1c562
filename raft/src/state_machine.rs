//! The [`StateMachine`] trait: the state that the group replicates.

use std::{error::Error as StdError, fmt, io};

use bytes::Bytes;

use crate::{Epoch, Membership, Ticket};

/// A committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its log index. Indexes are not consecutive: conf changes and empty entries of new leaders
    /// are skipped.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// The proposed bytes; never empty.
    pub data: Bytes,
    /// Set if this process proposed it in the current epoch.
    pub ticket: Option<Ticket>,
}

/// Why a proposal was refused. It will not commit, and neither will any later proposal of the same
/// epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This member does not lead, or has not yet applied everything up to its election.
    #[error("this manager is not the leader of the raft group")]
    NotLeader,
    /// The epoch has ended: an earlier proposal was refused, or leadership was lost meanwhile.
    #[error("the proposal builds on one that was refused; start again from what is committed")]
    StaleEpoch,
    /// Larger than the maximum entry size. The text is SwarmKit's; peers match on it.
    #[error("raft: raft message is too large and can't be sent")]
    TooLarge {
        /// Size of the proposal.
        bytes: usize,
        /// Maximum size.
        bytes_max: usize,
    },
    /// Too many entries wait to be committed or applied. Try again.
    #[error("too many proposals are waiting to be committed; try again")]
    Busy,
    /// The node is stopping or transferring leadership.
    #[error("this manager is stopping or handing leadership over")]
    ShuttingDown,
}

type BoxError = Box<dyn StdError + Send + Sync>;

macro_rules! opaque_error {
    ($(#[$doc:meta])* $name:ident, $what:literal) => {
        $(#[$doc])*
        pub struct $name(BoxError);

        impl $name {
            /// Wraps any error.
            pub fn new(source: impl Into<BoxError>) -> Self {
                $name(source.into())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str($what)
            }
        }

        impl StdError for $name {
            fn source(&self) -> Option<&(dyn StdError + 'static)> {
                Some(&*self.0)
            }
        }
    };
}

opaque_error!(
    /// An entry could not be applied: this replica has diverged, or the entry is corrupt. The node
    /// stops.
    ApplyError,
    "a committed entry cannot be applied"
);
opaque_error!(
    /// A snapshot could not be encoded. The node continues and tries again later.
    SnapshotError,
    "the state cannot be encoded as a snapshot"
);
opaque_error!(
    /// A snapshot could not be decoded. The node stops rather than serve partial state.
    RestoreError,
    "the snapshot cannot be restored"
);

/// Encodes a captured state with the membership at the same index. Runs on a blocking thread.
pub type SnapshotWriter =
    Box<dyn FnOnce(&Membership) -> Result<SnapshotContents, SnapshotError> + Send>;

type WriteContents = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// The contents of a snapshot: bytes in memory, or a function that writes them, so that a large
/// state is never in memory twice.
pub struct SnapshotContents {
    bytes: u64,
    write: WriteContents,
}

impl SnapshotContents {
    /// Creates contents of a known length in bytes, which `write` produces on demand.
    pub fn new(
        bytes: u64,
        write: impl FnOnce(&mut dyn io::Write) -> io::Result<()> + Send + 'static,
    ) -> SnapshotContents {
        SnapshotContents { bytes, write: Box::new(write) }
    }

    /// Returns the length in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Writes the contents.
    ///
    /// # Errors
    /// Errors of `out` and of the encoder.
    pub fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        (self.write)(out)
    }

    /// Collects all contents in memory.
    ///
    /// # Errors
    /// Encoding failed.
    pub fn into_bytes(self) -> Result<Bytes, SnapshotError> {
        let mut bytes = Vec::new();
        self.write_to(&mut bytes).map_err(SnapshotError::new)?;
        Ok(bytes.into())
    }
}

impl From<Bytes> for SnapshotContents {
    fn from(bytes: Bytes) -> SnapshotContents {
        SnapshotContents::new(bytes.len() as u64, move |out| out.write_all(&bytes))
    }
}

impl From<Vec<u8>> for SnapshotContents {
    fn from(bytes: Vec<u8>) -> SnapshotContents {
        Bytes::from(bytes).into()
    }
}

impl fmt::Debug for SnapshotContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotContents").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// The replicated state. Called only from the node's task, in log order. Must not block.
///
/// `restore` is called at most once at the start, and whenever a snapshot arrives. Proposals are
/// accepted between `leading` and the next `leading` or `following`, under the given epoch. Every
/// accepted proposal ends in exactly one of these: `apply` with its ticket; `refused`; or
/// `following` (or `restore`), after which it **may or may not** commit, and if it does, its entry
/// has no ticket.
pub trait StateMachine: Send + 'static {
    /// Applies committed entries, in order, each once. An error stops the node.
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError>;

    /// Called when a proposal was refused. Neither it nor any later one of its epoch will commit.
    fn refused(&mut self, ticket: Ticket, why: Refusal);

    /// Called when this member leads and has applied everything up to its election, which is
    /// `commit_index`. Called again with a new epoch after a refusal, once every refused ticket was
    /// reported.
    fn leading(&mut self, epoch: Epoch, commit_index: u64);

    /// Called when leadership was lost. Proposals in flight may or may not commit.
    fn following(&mut self);

    /// Captures the state in O(1).
    fn snapshot(&self) -> SnapshotWriter;

    /// Replaces the state by a snapshot, and returns the membership in it.
    fn restore(&mut self, index: u64, data: Bytes) -> Result<Membership, RestoreError>;
}
