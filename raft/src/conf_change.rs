//! Conf changes as encoded in the log, and their translation for the raft library.
//!
//! On the wire, type 2 means "update node" and type 3 "add learner". The library reads 2 as "add
//! learner", which would demote a voter. So the library never sees the types of the wire: an update
//! is passed on as a change of node 0, which it ignores. Members that do not know type 3 ignore it,
//! and learn of a learner when it becomes a voter, which is an ordinary addition.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb;
use skep_proto::raftpb;

use crate::{Member, Membership, MembershipRuleError, RaftId};

/// A membership change of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfChange {
    /// Adds a voter, or promotes a learner to a voter.
    Add(Member),
    /// Adds a learner.
    AddLearner(Member),
    /// Removes a member for good.
    Remove(RaftId),
    /// Changes a member's address.
    Update(Member),
    /// Any other change found in a log. It has no effect here.
    Other {
        raft_id: RaftId,
        /// Whether the library still counts this member as a voter.
        voter: bool,
    },
}

impl ConfChange {
    /// Encodes the change as log entry data. `id` is random; only the proposer uses it.
    pub fn encode(&self, id: u64) -> Bytes {
        use raftpb::ConfChangeType as Kind;
        let (kind, raft_id, context) = match self {
            ConfChange::Add(member) => (Kind::ConfChangeAddNode, member.raft_id, Some(member)),
            ConfChange::AddLearner(member) => {
                (Kind::ConfChangeAddLearnerNode, member.raft_id, Some(member))
            }
            ConfChange::Remove(raft_id) => (Kind::ConfChangeRemoveNode, *raft_id, None),
            ConfChange::Update(member) => {
                (Kind::ConfChangeUpdateNode, member.raft_id, Some(member))
            }
            ConfChange::Other { raft_id, .. } => (Kind::ConfChangeUpdateNode, *raft_id, None),
        };
        raftpb::ConfChange {
            id: Some(id),
            r#type: Some(kind as i32),
            node_id: Some(raft_id.0),
            context: context.map(|member| member.encode().into()),
        }
        .encode_to_vec()
        .into()
    }

    /// Decodes log entry data. Returns `None` if the data is not a conf change.
    pub fn decode(data: &Bytes) -> Option<ConfChange> {
        use raftpb::ConfChangeType as Kind;
        let change = raftpb::ConfChange::decode(data.clone()).ok()?;
        let raft_id = RaftId(change.node_id());
        let kind = Kind::try_from(change.r#type.unwrap_or_default()).ok();
        let member = Member::decode(change.context()).filter(|member| member.raft_id == raft_id);
        Some(match (kind, member) {
            (Some(Kind::ConfChangeAddNode), Some(member)) => ConfChange::Add(member),
            (Some(Kind::ConfChangeAddLearnerNode), Some(member)) => ConfChange::AddLearner(member),
            (Some(Kind::ConfChangeRemoveNode), _) => ConfChange::Remove(raft_id),
            (Some(Kind::ConfChangeUpdateNode), Some(member)) => ConfChange::Update(member),
            (Some(Kind::ConfChangeAddNode), None) => ConfChange::Other { raft_id, voter: true },
            _ => ConfChange::Other { raft_id, voter: false },
        })
    }

    /// Converts the change to the library's format. The library's configuration follows the log
    /// even if the membership rules reject the change, as in SwarmKit: all members must count the
    /// same voters.
    ///
    /// `is_voter` tells whether a member votes in that configuration. A snapshot's configuration
    /// may be newer than the entries that follow it, so an entry that adds a learner must not
    /// demote a member that already votes.
    pub fn to_raft(&self, is_voter: impl Fn(RaftId) -> bool) -> eraftpb::ConfChange {
        use eraftpb::ConfChangeType as Kind;
        let (kind, raft_id) = match self {
            ConfChange::Add(member) => (Kind::AddNode, member.raft_id.0),
            ConfChange::AddLearner(member) if !is_voter(member.raft_id) => {
                (Kind::AddLearnerNode, member.raft_id.0)
            }
            ConfChange::Remove(raft_id) => (Kind::RemoveNode, raft_id.0),
            ConfChange::Other { raft_id, voter: true } => (Kind::AddNode, raft_id.0),
            ConfChange::AddLearner(_) | ConfChange::Update(_) | ConfChange::Other { .. } => {
                (Kind::AddNode, raft::INVALID_ID)
            }
        };
        let mut out = eraftpb::ConfChange::default();
        out.set_change_type(kind);
        out.node_id = raft_id;
        out
    }
}

impl Membership {
    /// Applies a change from the log. On an error nothing changes.
    pub(crate) fn apply(&mut self, change: &ConfChange) -> Result<(), MembershipRuleError> {
        match change {
            ConfChange::Add(member) if self.is_learner(member.raft_id) => {
                self.insert_voter(member.clone());
                Ok(())
            }
            ConfChange::Add(member) | ConfChange::AddLearner(member)
                if self.get(member.raft_id).is_some() =>
            {
                Err(MembershipRuleError::Exists(member.raft_id))
            }
            ConfChange::Add(member) | ConfChange::AddLearner(member)
                if self.is_removed(member.raft_id) =>
            {
                Err(MembershipRuleError::Removed(member.raft_id))
            }
            ConfChange::Add(member) => {
                self.insert_voter(member.clone());
                Ok(())
            }
            ConfChange::AddLearner(member) => {
                self.insert_learner(member.clone());
                Ok(())
            }
            ConfChange::Remove(raft_id) => self.remove(*raft_id),
            ConfChange::Update(member) => {
                let Some(old) = self.get(member.raft_id) else {
                    return Err(MembershipRuleError::Unknown(member.raft_id));
                };
                if old.node_id != member.node_id {
                    return Err(MembershipRuleError::NodeMismatch {
                        raft_id: member.raft_id,
                        expected: old.node_id.clone(),
                        found: member.node_id.clone(),
                    });
                }
                self.update(member.clone());
                Ok(())
            }
            ConfChange::Other { raft_id, voter: true } => {
                Err(MembershipRuleError::BadContext(*raft_id))
            }
            ConfChange::Other { .. } => Err(MembershipRuleError::Unsupported),
        }
    }
}
