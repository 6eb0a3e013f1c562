//! The status of a node and its peers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use crate::{Epoch, KeyId, Member, Membership, RaftId, Sizes, membership::tolerated_failures};

/// Raft's roles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Checks whether it could win an election.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Leads. It acts as the leader only when [`Status::epoch`] is set.
    Leader,
}

/// How the leader replicates to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerState {
    /// Searches for the last common entry, one message at a time.
    Probe,
    /// The leader streams entries to the peer without waiting for each acknowledgement.
    Replicate,
    /// Waits for a snapshot to be delivered.
    Snapshot,
}

/// The status of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer.
    pub raft_id: RaftId,
    /// On the leader: whether the peer answers and stores new entries. On other members: whether
    /// the last message to the peer was delivered.
    pub reachable: bool,
    /// For how many ticks the peer has been reachable without interruption; 0 if it is not.
    pub reachable_ticks: u64,
    /// How long the peer has been silent or stalled, as seen by the leader. Time in which the
    /// leader was stopped or did not lead does not count. Zero on other members.
    pub silent_for: Duration,
    /// Whether the peer answers the leader, but stores no new entries. A stalled peer does not
    /// count as reachable.
    pub is_stalled: bool,
    /// Replication progress; on the leader only.
    pub progress: Option<PeerProgress>,
}

/// The leader's replication progress for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The last entry known to match.
    pub matched: u64,
    /// The next entry to send.
    pub next: u64,
    /// The replication state.
    pub state: PeerState,
}

/// The status of a node at one point in time.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// This member.
    pub own: RaftId,
    /// The role.
    pub role: Role,
    /// The term.
    pub term: u64,
    /// The known leader.
    pub leader: Option<RaftId>,
    /// Set while this member leads and has applied everything up to its election.
    pub epoch: Option<Epoch>,
    /// The first entry in the log.
    pub first_index: u64,
    /// The last entry in the log.
    pub last_index: u64,
    /// The last entry that is durable here.
    pub persisted_index: u64,
    /// The last entry known to be committed.
    pub commit_index: u64,
    /// The last entry applied here.
    pub applied_index: u64,
    /// The last entry covered by the newest snapshot.
    pub snapshot_index: u64,
    /// The group's members.
    pub members: Arc<Membership>,
    /// All other members, ordered by raft id.
    pub peers: Vec<PeerStatus>,
    /// Disk usage.
    pub sizes: Sizes,
    /// The data keys in use on disk. Any other key can be discarded.
    pub keys_in_use: Arc<BTreeSet<KeyId>>,
}

impl Status {
    /// Returns whether this member acts as the leader: it leads and has caught up.
    pub fn leads(&self) -> bool {
        self.epoch.is_some()
    }

    /// Returns whether the two statuses differ only in log positions and sizes. That is, they agree
    /// in role, term, leader, members, reachability, the keys in use, and whether anything has been
    /// applied. Watchers are woken only when one of these changes.
    pub fn differs_only_in_progress(&self, other: &Status) -> bool {
        let key =
            |status: &Status| (status.own, status.role, status.term, status.leader, status.epoch);
        let reachable = |status: &Status| -> Vec<_> {
            status.peers.iter().map(|peer| (peer.raft_id, peer.reachable)).collect()
        };
        key(self) == key(other)
            && self.members == other.members
            && self.keys_in_use == other.keys_in_use
            && (self.applied_index > 0) == (other.applied_index > 0)
            && reachable(self) == reachable(other)
    }

    /// Returns the voters that this node knows to be reachable, including itself.
    pub(crate) fn reachable_voters(&self) -> impl Iterator<Item = &Member> {
        self.members.voters().filter(|member| self.reachable(member.raft_id))
    }

    /// Returns how many more voters may fail before the group loses its quorum, or `None` on a
    /// member that does not lead.
    pub fn tolerated_failures(&self) -> Option<usize> {
        let voters = self.members.voters().count();
        self.leads().then(|| tolerated_failures(voters, self.reachable_voters().count()))
    }

    /// Returns whether a member is reachable as far as this node knows. Always true for itself.
    pub fn reachable(&self, raft_id: RaftId) -> bool {
        raft_id == self.own
            || self.peers.iter().any(|peer| peer.raft_id == raft_id && peer.reachable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A joiner has its members before its snapshot is durable and counts as applied, and possibly
    /// no change follows for a long time.
    #[test]
    fn watchers_are_woken_by_the_first_applied_entry_only() {
        let at = |applied_index| Status { applied_index, ..Status::default() };
        assert!(!at(7).differs_only_in_progress(&at(0)));
        assert!(at(8).differs_only_in_progress(&at(7)));
    }
}
