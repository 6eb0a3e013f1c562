//! Bugs that can be injected, one at a time, to show that the simulation finds them.
//!
//! Each is a plausible mistake in the code around the core. None needs a separate build.

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sabotage {
    /// The disk reports a sync that it has not done.
    SkipFsync,
    /// The core is told that a write is durable before it is.
    AnswerBeforePersist,
    /// A restart forgets the member's vote.
    LoseVote,
    /// A restart drops the last entries of the log, committed or not.
    TruncateCommitted,
    /// A member that lost its disk comes back under its old raft id with an empty log.
    ReuseId,
    /// Snapshots omit the removed members.
    ForgetRemoved,
    /// Snapshots omit which members are learners.
    ForgetLearners,
    /// Snapshots omit the members.
    SnapshotWithoutMembership,
    /// Committed entries are now and then applied a second time.
    ApplyTwice,
    /// Reads do not wait for the barrier.
    StaleRead,
    /// After a refusal, later proposals are proposed again instead of being refused too.
    SkipEpochRefusal,
    /// Clients are told of success when an entry is proposed, not when it is applied.
    AnswerBeforeCommit,
    /// A snapshot claims to include one entry more than it does.
    SnapshotAhead,
    /// Entries are sent in the newest format to members that do not support it.
    SendNewestFormat,
    /// A leader that does not support the newest format proposes entries in it.
    ProposeNewestFormat,
    /// Vote requests omit the sender's address.
    HideAddress,
}

impl Sabotage {
    /// All bugs that can be injected.
    pub const ALL: [Self; 16] = [
        Self::SkipFsync,
        Self::AnswerBeforePersist,
        Self::LoseVote,
        Self::TruncateCommitted,
        Self::ReuseId,
        Self::ForgetRemoved,
        Self::ForgetLearners,
        Self::SnapshotWithoutMembership,
        Self::ApplyTwice,
        Self::StaleRead,
        Self::SkipEpochRefusal,
        Self::AnswerBeforeCommit,
        Self::SnapshotAhead,
        Self::SendNewestFormat,
        Self::ProposeNewestFormat,
        Self::HideAddress,
    ];
}
