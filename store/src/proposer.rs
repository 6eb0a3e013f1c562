//! The [`Proposer`] trait: replicates the store's log entries.

use bytes::Bytes;
use skep_proto::reason::Reason;

use crate::Tables;

/// Why a proposal will certainly not be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Another manager leads, or there is no leader.
    #[error("this manager is not the leader of the raft group")]
    NotLeader,
    /// An earlier proposal of the same epoch was refused, or leadership was lost and regained.
    #[error("the write was built on one that was refused; try again")]
    StaleEpoch,
    /// The entry exceeds the maximum size.
    #[error("raft: raft message is too large and can't be sent")]
    TooLarge,
    /// Too many proposals are in flight.
    #[error("the raft group has too many proposals in flight; try again")]
    Busy,
    /// This manager is stopping.
    #[error("this manager is shutting down")]
    ShuttingDown,
}

impl Refusal {
    /// Returns the reason that the caller of the write gets with its error.
    pub fn reason(self) -> Option<Reason> {
        match self {
            Refusal::NotLeader | Refusal::StaleEpoch | Refusal::ShuttingDown => {
                Some(Reason::NotLeader)
            }
            Refusal::TooLarge | Refusal::Busy => None,
        }
    }
}

/// Replicates the entries of a leader's transactions, in the order of their tickets. The committed
/// entries of an epoch must be a prefix of its proposals.
pub trait Proposer: Send + Sync + 'static {
    /// Queues an entry. Called with the store's lock held: must not block or call the store.
    fn propose(&self, epoch: u64, ticket: u64, entry: Bytes) -> Result<(), Refusal>;

    /// Returns whether entries may be packed: according to the cluster's objects, all readers of
    /// the log from here on support that.
    fn packs(&self, _: &Tables) -> bool {
        false
    }
}
