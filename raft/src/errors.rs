//! Errors of a node's operations, one enum per operation.

use std::sync::Arc;

use crate::{Member, MembershipRuleError, ProbeError, RaftId, StorageError};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log store failed.
    #[error("the raft log cannot be opened")]
    Storage(#[from] StorageError),
    /// Bootstrap or join was requested, but the log already belongs to a member.
    #[error(
        "the raft log belongs to member {raft_id} already; restart that member, or delete the folder to create or join a group"
    )]
    NotEmpty {
        /// The ID of the member.
        raft_id: RaftId,
    },
    /// Restart was requested, but there is no log.
    #[error("there is no raft log to restart from")]
    Empty,
    /// The log is inconsistent.
    #[error("the raft log cannot be used: {0}")]
    Inconsistent(String),
    /// The snapshot cannot be restored.
    #[error("the raft snapshot cannot be restored")]
    Restore(#[from] crate::RestoreError),
    /// A setting is invalid.
    #[error("invalid raft configuration: {0}")]
    Config(String),
}

/// Why a node stopped.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StopReason {
    /// [`NodeHandle::stop`](crate::NodeHandle::stop) was called, or the last handle was dropped.
    #[error("the node was stopped")]
    Asked,
    /// This member was removed from the group for good. Its log is of no further use.
    #[error("this member was removed from the raft group")]
    Removed,
    /// The disk failed. No acknowledged write is lost.
    #[error("the raft log failed: {0}")]
    Storage(Arc<StorageError>),
    /// The state machine rejected a committed entry or a snapshot. This replica must not continue.
    #[error("the replicated state failed at index {index}: {detail}")]
    StateMachine {
        /// The log index.
        index: u64,
        /// The error, with its sources.
        detail: String,
    },
    /// The raft library panicked or returned a fatal error.
    #[error("raft failed: {0}")]
    Fault(String),
}

const LOST_ENTRIES: &str = "the leader counts on entries that this member has acknowledged and that its log does not hold: the log \
     was put back from an older copy, or has lost its end. The member must not go on under its raft id; it has to join again \
     under another";

impl StopReason {
    /// Returns whether the log lacks entries that this member has acknowledged. The member may have
    /// forgotten votes too, so it must not come back under the same raft id.
    pub fn has_lost_entries(&self) -> bool {
        matches!(self, StopReason::Fault(what) if what == LOST_ENTRIES)
    }

    pub(crate) fn lost_entries() -> StopReason {
        StopReason::Fault(LOST_ENTRIES.to_owned())
    }
}

/// Why a peer's message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The sender was removed from the group. The text is SwarmKit's. With code `NotFound` it makes
    /// a peer delete its raft state, so it must not be used for anything else.
    #[error("raft: member was removed from the cluster")]
    Removed,
    /// The message is invalid; no correct peer sends it.
    #[error("malformed raft message from {from}: {what}")]
    Malformed {
        /// The sender.
        from: RaftId,
        /// The rule that the message breaks.
        what: &'static str,
    },
    /// The message queue is full. Raft tolerates lost messages.
    #[error("too many raft messages are waiting")]
    Busy,
    /// The node has stopped.
    #[error("the raft node has stopped")]
    Stopped,
}

/// Why a read barrier failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed the read in time.
    #[error("no leader of the raft group confirmed the read; the group may have lost its quorum")]
    NoLeader,
    /// Too many reads are pending.
    #[error("too many reads are waiting")]
    Busy,
    /// The node has stopped.
    #[error("the raft node has stopped")]
    Stopped,
}

/// The result of a successful join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The raft id of the new member.
    pub raft_id: RaftId,
    /// All members, including the new one.
    pub members: Vec<Member>,
}

/// Why a membership change failed, or may have failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This member is not the leader.
    #[error("this manager is not the leader of the raft group")]
    NotLeader,
    /// The joiner failed the health check at the address that it gave.
    #[error("the manager at {addr} cannot be reached at the address it gave: {source}")]
    Unhealthy {
        /// The address.
        addr: String,
        /// The cause.
        source: ProbeError,
    },
    /// The change would cost the group its quorum.
    #[error(
        "raft: member cannot be removed, because removing it may result in loss of quorum \
         ({reachable} of the {remaining} remaining managers can be reached, {needed} are needed)"
    )]
    QuorumLoss {
        /// Reachable members among those that would remain, including this one.
        reachable: usize,
        /// Members that would remain.
        remaining: usize,
        /// Reachable members that a quorum needs.
        needed: usize,
    },
    /// The enlarged group would have no quorum.
    #[error(
        "the manager cannot join now, because the group would have no quorum: {reachable} of its {members} managers, this \
         one included, can be reached, and {needed} are needed; bring the others back first, then join again"
    )]
    JoinQuorumLoss {
        /// Reachable members, including the joiner.
        reachable: usize,
        /// Members of the enlarged group.
        members: usize,
        /// Reachable members that a quorum needs.
        needed: usize,
    },
    /// There is no such member.
    #[error("raft member {0} is not part of the group")]
    Unknown(RaftId),
    /// Too many changes are queued; they are made one at a time.
    #[error("another change of the raft membership is in progress; try again")]
    ChangeInProgress,
    /// The group has reached its maximum size.
    #[error("the raft group has {0} members already, which is the most it may have")]
    Full(usize),
    /// The change was committed, but the membership rules no longer allowed it.
    #[error(transparent)]
    Refused(#[from] MembershipRuleError),
    /// Leadership was lost during the change. The change may still take effect.
    #[error(
        "leadership was lost while the raft membership was being changed; the change may still happen"
    )]
    UnknownOutcome,
    /// The change timed out. It may still take effect.
    #[error("the change of the raft membership was not committed in time; it may still happen")]
    TimedOut,
    /// The node has stopped. The change may still take effect.
    #[error("the raft node has stopped")]
    Stopped,
}

/// Why a leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This member is not the leader.
    #[error("this manager is not the leader of the raft group")]
    NotLeader,
    /// No other member can be reached.
    #[error("no other manager can be reached to take over leadership")]
    NoTarget,
    /// The target is not a member or cannot be reached.
    #[error("raft member {0} cannot take over leadership: it is not a member or cannot be reached")]
    BadTarget(RaftId),
    /// Another transfer is in progress.
    #[error("a leadership transfer to raft member {0} is already in progress")]
    UnderWay(RaftId),
    /// The target did not take over in time. This member remains the leader.
    #[error("raft member {0} did not take over leadership in time")]
    TimedOut(RaftId),
    /// The node has stopped.
    #[error("the raft node has stopped")]
    Stopped,
}

/// Why a key rotation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RotateError {
    /// The log writer's queue is full.
    #[error("the raft log is too busy to change its keys; try again")]
    Busy,
    /// The keyring lacks a key that is still in use on disk. Nothing was changed.
    #[error("the raft log's keys cannot be changed: {0}")]
    Refused(String),
    /// The node stopped before the rotation, possibly because the disk failed. See its
    /// [`StopReason`].
    #[error("the raft node has stopped before the keys were changed")]
    Stopped,
}
