//! Addresses of members that have moved.
//!
//! The membership learns a new address through the log, which needs a leader. A group that needs
//! the vote of a moved member could never elect one, because vote requests would go to the old
//! address. So each vote request carries its sender's address. Addresses in uncommitted log entries
//! count as well, because after a restart a member may not know yet that they are committed. Both
//! are used until the member announces another address, or the membership names a different one
//! than at that time.
//!
//! A member that was down while all the others were replaced knows no peer that could name the
//! leader's address. So a leader's heartbeats to a member that does not respond carry the address
//! too.

use std::collections::BTreeMap;

use raft::eraftpb::{self, Entry, EntryType, MessageType};
use skep_proto::raftpb;

use super::Core;
use crate::{Member, RaftId, conf_change::ConfChange};

/// Maximum remembered members; more than any group has.
const MOVED_MAX: usize = 128;

#[derive(Debug)]
struct MovedMember {
    /// The member's address in the membership when it announced the new one; empty if the member
    /// was unknown.
    known: String,
    announced: String,
}

/// The new addresses that members have announced and that the membership does not have yet.
#[derive(Debug, Default)]
pub struct Addresses {
    moved: BTreeMap<RaftId, MovedMember>,
}

impl Addresses {
    fn record(&mut self, member: RaftId, known: &str, announced: String) {
        if known == announced {
            self.moved.remove(&member);
            return;
        }
        if self.moved.len() >= MOVED_MAX {
            self.moved.clear();
        }
        self.moved.insert(member, MovedMember { known: known.to_owned(), announced });
    }

    /// Returns the address that the member has announced, if it is newer than `known`, its address
    /// in the membership.
    pub fn newer(&self, member: RaftId, known: &str) -> Option<&str> {
        let moved = self.moved.get(&member).filter(|moved| moved.known == known)?;
        Some(&moved.announced)
    }
}

impl Core {
    /// Remembers the address of a candidate.
    pub(super) fn note_candidate_address(&mut self, message: &eraftpb::Message) {
        let from = RaftId(message.from);
        if let Some(announced) =
            is_request(message.get_msg_type()).then(|| decode(from, &message.context)).flatten()
        {
            let known = self.locate(from).map(|member| member.addr.clone()).unwrap_or_default();
            self.addresses.record(from, &known, announced);
        }
    }

    /// Remembers the address of a leader that is not in this member's membership yet.
    pub(super) fn note_leader_address(&mut self, message: &eraftpb::Message) {
        let from = RaftId(message.from);
        if message.get_msg_type() == MessageType::MsgHeartbeat
            && self.locate(from).is_none()
            && let Some(announced) = decode(from, &message.context)
        {
            self.addresses.record(from, "", announced);
        }
    }

    /// Remembers the addresses in log entries that are not applied yet.
    pub(super) fn note_logged_addresses(&mut self) {
        let log = &self.raw.raft.raft_log;
        let changes = log.store.after(log.applied).filter(|entry| changes_members(entry));
        let moved: Vec<_> = changes
            .filter_map(|entry| match ConfChange::decode(&entry.data) {
                Some(ConfChange::Add(member) | ConfChange::Update(member)) => Some(member),
                _ => None,
            })
            .collect();
        for Member { raft_id, addr, .. } in moved {
            let known = self.locate(raft_id).map(|member| member.addr.clone()).unwrap_or_default();
            self.addresses.record(raft_id, &known, addr);
        }
    }

    /// Adds this member's address to a vote request. Raft uses the same field for a campaign that
    /// the leader asked for; in that case the others know the address from the leader's membership.
    /// Also adds it to a heartbeat for a member that does not respond; raft ignores the echo of a
    /// context that is not one of its reads.
    pub(super) fn attach_own_address(&self, message: &mut eraftpb::Message) {
        let is_unanswered_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat
            && self.peers.reachable_ticks(RaftId(message.to)).is_none();
        if let Some(addr) = &self.config.addr
            && (is_request(message.get_msg_type()) || is_unanswered_heartbeat)
            && message.context.is_empty()
        {
            let own = Member { raft_id: self.own, node_id: String::new(), addr: addr.clone() };
            message.context = own.encode().into();
        }
    }
}

/// Returns whether an entry may change a member's address.
pub fn changes_members(entry: &Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryConfChange
}

fn is_request(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

fn decode(from: RaftId, context: &[u8]) -> Option<String> {
    let member = Member::decode(context).filter(|member| member.raft_id == from)?;
    (!member.addr.is_empty()).then_some(member.addr)
}

/// Returns the sender's address from a vote request. Returns `None` for other messages, and for
/// senders that do not include it, such as SwarmKit's managers.
pub fn candidate_addr(message: &raftpb::Message) -> Option<String> {
    use raftpb::MessageType::{MsgPreVote, MsgVote};
    let asks = matches!(message.r#type(), MsgVote | MsgPreVote);
    asks.then(|| decode(RaftId(message.from()), message.context())).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announced_address_is_used_until_the_membership_changes() {
        let mut addresses = Addresses::default();
        let member = RaftId(7);
        assert_eq!(addresses.newer(member, "a:1"), None);
        addresses.record(member, "a:1", "a:2".to_owned());
        assert_eq!(addresses.newer(member, "a:1"), Some("a:2"));
        assert_eq!(addresses.newer(member, "a:3"), None);
        addresses.record(member, "a:1", "a:1".to_owned());
        assert_eq!(addresses.newer(member, "a:1"), None);
    }

    #[test]
    fn the_number_of_remembered_addresses_is_bounded() {
        let mut addresses = Addresses::default();
        for id in 1..1_000 {
            addresses.record(RaftId(id), "", "a:1".to_owned());
        }
        assert!(addresses.moved.len() <= MOVED_MAX);
    }
}
