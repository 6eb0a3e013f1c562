//! The group's members, and the ids of all removed members.
//!
//! The membership is replicated state. It changes only when a conf change is applied or a snapshot
//! is installed, by the same rules on every member. Members are voters, or learners, which receive
//! the log but neither vote nor count towards the quorum.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use crate::{MembershipError, RaftId, Status};

/// A member of the group. Encoded (fields 1 to 3) it is the context of a conf change, as SwarmKit's
/// `RaftMember`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    /// The raft ID.
    pub raft_id: RaftId,
    /// The node ID.
    pub node_id: String,
    /// `host:port` for its peers.
    pub addr: String,
}

/// The wire form of [`Member`]. SwarmKit always writes the status, which is empty in a conf change.
/// We do too, so that equal members have equal bytes.
#[derive(Clone, PartialEq, prost::Message)]
struct MemberRecord {
    #[prost(uint64, tag = "1")]
    raft_id: u64,
    #[prost(string, tag = "2")]
    node_id: String,
    #[prost(string, tag = "3")]
    addr: String,
    #[prost(message, optional, tag = "4")]
    status: Option<StatusRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusRecord {}

impl Member {
    /// Encodes the member as a conf change's context.
    pub fn encode(&self) -> Vec<u8> {
        MemberRecord {
            raft_id: self.raft_id.0,
            node_id: self.node_id.clone(),
            addr: self.addr.clone(),
            status: Some(StatusRecord {}),
        }
        .encode_to_vec()
    }

    /// Decodes a conf change's context. Returns `None` if it is not a member record or its raft id
    /// is zero.
    pub fn decode(bytes: &[u8]) -> Option<Member> {
        let record = MemberRecord::decode(bytes).ok()?;
        (record.raft_id != 0).then_some(Member {
            raft_id: RaftId(record.raft_id),
            node_id: record.node_id,
            addr: record.addr,
        })
    }
}

/// The group's members, and the ids of all removed members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    members: BTreeMap<RaftId, Member>,
    /// The members that do not vote.
    learners: BTreeSet<RaftId>,
    removed: BTreeSet<RaftId>,
}

/// Why the membership rules reject a conf change from the log. Raft's configuration applies the
/// change nevertheless; only the member list stays unchanged, and the proposer gets this error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipRuleError {
    /// The id already belongs to a member.
    #[error("raft member {0} cannot be added: it is a member already")]
    Exists(RaftId),
    /// The id was removed. Removed ids are never reused.
    #[error(
        "raft member {0} cannot be added: it was removed from the group, and removed ids never come back"
    )]
    Removed(RaftId),
    /// There is no such member.
    #[error("raft member {0} is not part of the group")]
    Unknown(RaftId),
    /// An address change names a different node than the member's.
    #[error(
        "raft member {raft_id} runs on node {expected}, so its address cannot be changed for node {found}"
    )]
    NodeMismatch {
        /// The member.
        raft_id: RaftId,
        /// The ID of the node that the member runs on.
        expected: String,
        /// The node id in the change.
        found: String,
    },
    /// The change has no valid member record.
    #[error("the conf change for raft member {0} carries no readable member record")]
    BadContext(RaftId),
    /// A change type that is not supported.
    #[error("conf changes of this kind are not supported")]
    Unsupported,
}

impl Membership {
    /// Creates a membership from a snapshot's lists. Members that are also in `removed` are
    /// dropped.
    pub fn new(
        members: impl IntoIterator<Item = Member>,
        removed: impl IntoIterator<Item = RaftId>,
    ) -> Self {
        let removed: BTreeSet<_> = removed.into_iter().collect();
        let members = members
            .into_iter()
            .filter(|member| !removed.contains(&member.raft_id))
            .map(|member| (member.raft_id, member))
            .collect();
        Membership { members, learners: BTreeSet::new(), removed }
    }

    /// Marks exactly these members as learners. Ids that are not members are ignored.
    #[must_use]
    pub fn with_learners(mut self, learners: impl IntoIterator<Item = RaftId>) -> Self {
        self.learners = learners.into_iter().filter(|id| self.members.contains_key(id)).collect();
        self
    }

    /// Adds a voter, or promotes a learner.
    pub(crate) fn insert_voter(&mut self, member: Member) {
        self.learners.remove(&member.raft_id);
        self.members.insert(member.raft_id, member);
    }

    pub(crate) fn insert_learner(&mut self, member: Member) {
        self.learners.insert(member.raft_id);
        self.members.insert(member.raft_id, member);
    }

    /// Replaces a member's record, without changing whether it votes.
    pub(crate) fn update(&mut self, member: Member) {
        self.members.insert(member.raft_id, member);
    }

    pub(crate) fn remove(&mut self, raft_id: RaftId) -> Result<(), MembershipRuleError> {
        self.members.remove(&raft_id).ok_or(MembershipRuleError::Unknown(raft_id))?;
        self.learners.remove(&raft_id);
        self.removed.insert(raft_id);
        Ok(())
    }

    /// Returns all members, voters and learners, ordered by raft id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values()
    }

    /// Looks up a member by raft id.
    pub fn get(&self, raft_id: RaftId) -> Option<&Member> {
        self.members.get(&raft_id)
    }

    /// Looks up a member by node id.
    pub fn by_node(&self, node_id: &str) -> Option<&Member> {
        self.members.values().find(|member| member.node_id == node_id)
    }

    /// Returns the members that vote, ordered by raft id.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !self.is_learner(member.raft_id))
    }

    /// Returns the members that do not vote yet. A state machine must store them in its snapshots,
    /// along with the members, if new members join with
    /// [`NodeHandle::join_as_learner`](crate::NodeHandle::join_as_learner).
    pub fn learners(&self) -> impl ExactSizeIterator<Item = RaftId> {
        self.learners.iter().copied()
    }

    /// Returns whether the id belongs to a member that votes.
    pub fn is_voter(&self, raft_id: RaftId) -> bool {
        self.members.contains_key(&raft_id) && !self.is_learner(raft_id)
    }

    /// Returns whether the id belongs to a member that does not vote yet.
    pub fn is_learner(&self, raft_id: RaftId) -> bool {
        self.learners.contains(&raft_id)
    }

    /// Returns the number of members, including learners.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether there is no member.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether the id belongs to a removed member.
    pub fn is_removed(&self, raft_id: RaftId) -> bool {
        self.removed.contains(&raft_id)
    }

    /// Returns the ids of all removed members.
    pub fn removed(&self) -> impl ExactSizeIterator<Item = RaftId> {
        self.removed.iter().copied()
    }
}

/// Returns the quorum size of a group with this many voters.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns how many more voters may fail before a group loses its quorum. `reachable` is the number
/// of reachable voters, including the leader.
pub fn tolerated_failures(voters: usize, reachable: usize) -> usize {
    reachable.saturating_sub(quorum(voters))
}

/// Returns the smallest number of `dead` voters that a group must remove to tolerate more failures
/// than now, or 0 if no removal helps. For example, a group of three with a dead member tolerates
/// no failure, and neither does a group of two, so that member stays for now.
///
/// The voters can be removed one by one, since removing an unreachable voter never lowers the
/// tolerance.
pub fn dead_to_remove(voters: usize, reachable: usize, dead: usize) -> usize {
    let now = tolerated_failures(voters, reachable);
    let gains =
        |removed: &usize| tolerated_failures(voters.saturating_sub(*removed), reachable) > now;
    (1..=dead).find(gains).unwrap_or_default()
}

/// Checks that a member may be removed (SwarmKit's rule): the reachable voters that would remain
/// must form a quorum of the remaining group. So the last member cannot be removed. A learner can
/// always be removed.
pub(crate) fn check_removal(status: &Status, raft_id: RaftId) -> Result<(), MembershipError> {
    let members = &status.members;
    if members.get(raft_id).is_none() {
        return Err(MembershipError::Unknown(raft_id));
    }
    if members.is_learner(raft_id) {
        return Ok(());
    }
    let remaining = members.voters().count() - 1;
    let reachable = status.reachable_voters().filter(|member| member.raft_id != raft_id).count();
    let needed = quorum(remaining);
    if reachable < needed {
        return Err(MembershipError::QuorumLoss { reachable, remaining, needed });
    }
    Ok(())
}

/// Checks that a group of `members` voters may add a reachable voter. `reachable` is the number of
/// current voters that are reachable, including the leader. The enlarged group must have a quorum
/// of reachable members. Otherwise a group that has just lost its quorum would need one member more
/// to regain it.
///
/// The leader applies this rule before it proposes the change. A SwarmKit manager does not, so
/// check here before joining one.
///
/// # Errors
/// [`MembershipError::JoinQuorumLoss`], with the numbers.
pub fn check_join(members: usize, reachable: usize) -> Result<(), MembershipError> {
    let (members, reachable) = (members.saturating_add(1), reachable.saturating_add(1));
    let needed = quorum(members);
    if reachable < needed {
        return Err(MembershipError::JoinQuorumLoss { reachable, members, needed });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_requires_a_reachable_quorum_of_the_enlarged_group() {
        // Each case: the number of members, and the minimum that must be reachable.
        for (members, least) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3), (6, 3), (7, 4)] {
            assert_eq!(check_join(members, least), Ok(()), "{members}");
            let needed = least + 1;
            let error =
                MembershipError::JoinQuorumLoss { reachable: least, members: members + 1, needed };
            assert_eq!(check_join(members, least - 1), Err(error));
        }
        assert_eq!(check_join(usize::MAX, usize::MAX), Ok(()));
    }

    #[test]
    fn dead_voters_are_removed_only_if_that_raises_fault_tolerance() {
        // Each case: voters, dead voters, tolerated failures now, dead voters to remove, and
        // tolerated failures after the removal.
        for (voters, dead, now, removed, then) in [
            (1, 0, 0, 0, 0),
            (2, 0, 0, 0, 0),
            (3, 0, 1, 0, 1),
            (3, 1, 0, 0, 0),
            (4, 1, 0, 1, 1),
            (5, 1, 1, 0, 1),
            (5, 2, 0, 2, 1),
            (6, 1, 1, 1, 2),
            (6, 2, 0, 1, 1),
            (7, 1, 2, 0, 2),
            (7, 2, 1, 2, 2),
            (7, 3, 0, 2, 1),
        ] {
            let reachable = voters - dead;
            let case = format!("{dead} of {voters}");
            assert_eq!(tolerated_failures(voters, reachable), now, "{case}");
            assert_eq!(dead_to_remove(voters, reachable, dead), removed, "{case}");
            assert_eq!(tolerated_failures(voters - removed, reachable), then, "{case}");
            for step in 1..=removed {
                assert!(tolerated_failures(voters - step, reachable) >= now, "{case}");
            }
        }
    }

    #[test]
    fn a_learner_does_not_vote_until_it_is_made_a_voter() {
        let member =
            |id| Member { raft_id: RaftId(id), node_id: id.to_string(), addr: "a:1".into() };
        let mut members =
            Membership::new([member(1), member(2)], []).with_learners([RaftId(2), RaftId(9)]);
        assert_eq!(members.learners().collect::<Vec<_>>(), [RaftId(2)]);
        members.update(Member { addr: "a:2".into(), ..member(2) });
        assert!(members.is_learner(RaftId(2)) && !members.is_voter(RaftId(2)));
        assert_eq!(members.voters().count(), 1);
        members.insert_voter(member(2));
        assert!(members.is_voter(RaftId(2)) && !members.is_voter(RaftId(9)));
    }
}
