//! Lets a joiner that hears from no leader find out whether it is still a member.
//!
//! Only voters campaign, and a joiner becomes one with the log entry that added it. If it was
//! removed before that, or has moved, nobody sends it anything, and it would wait for ever. So it
//! sends vote requests to the members it knows, and ignores the votes. A member that knows of the
//! removal says so, and the others learn the joiner's address.
//!
//! A member whose leader joined while it was away does not know the leader's address, and sends the
//! same requests. It can answer the leader only after the transport has asked another member for
//! the address, and these requests tell the transport which members it can ask.

use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};

use super::Core;
use crate::RaftId;

/// Election timeouts without a message from a leader before the members are asked, and between
/// further requests.
const PROBE_ELECTIONS: usize = 2;

impl Core {
    pub(super) fn tick_membership_probe(&mut self) {
        let raft = &self.raw.raft;
        let silence = raft.election_elapsed;
        let interval = PROBE_ELECTIONS * self.config.timing.election_ticks as usize;
        let is_forgotten = silence > 0 && silence.is_multiple_of(interval) && !raft.promotable();
        let leader = RaftId(raft.leader_id);
        let lacks_leader = self.ticks.is_multiple_of(self.config.timing.election_ticks.into())
            && raft.leader_id != raft::INVALID_ID
            && self.membership.get(leader).or(self.initial_peers.get(leader)).is_none();
        if !(is_forgotten || lacks_leader) || raft.state != StateRole::Follower {
            return;
        }
        let mut request = Message::default();
        request.set_msg_type(MessageType::MsgRequestPreVote);
        request.from = self.own.0;
        request.term = raft.term + 1;
        request.index = raft.raft_log.last_index();
        request.log_term = raft.raft_log.last_term();
        let members = self.membership.members().chain(self.initial_peers.members());
        let mut others: Vec<_> = members.map(|member| member.raft_id).collect();
        others.retain(|other| *other != self.own);
        others.sort_unstable();
        others.dedup();
        for other in others {
            self.send(Message { to: other.0, ..request.clone() });
        }
    }
}
