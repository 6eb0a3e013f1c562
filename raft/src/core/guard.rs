//! Checks of a peer's message that depend on this member's log and role;
//! [`message_check`](crate::message_check) has the others. Each rule prevents a panic in the raft
//! library.

use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};

use super::Core;
use crate::StopReason;

/// Maximum reads of other members that wait for confirmation.
const REMOTE_READS_MAX: usize = 1024;

/// Maximum number of elections that a member may have missed. No group has that many, and a term,
/// once accepted, cannot be taken back.
const TERM_JUMP_MAX: u64 = 1 << 32;

/// Number of consecutive heartbeats with a commit index beyond the log after which this member
/// concludes that it has lost entries. More than one, since a single message proves little, and few
/// enough to stop well before this member would campaign: as a leader it would not know what it had
/// acknowledged.
const LOST_ENTRIES_HEARTBEATS: u32 = 3;

impl Core {
    /// Stops the member if its log has lost entries. A leader's heartbeat never names a commit
    /// index beyond what this member has acknowledged. If the log ends before it, it is not the log
    /// that the member had.
    pub(super) fn check_for_lost_entries(&mut self, message: &Message) {
        let raft = &self.raw.raft;
        if message.get_msg_type() != MessageType::MsgHeartbeat || message.term < raft.term {
            return;
        }
        if message.commit <= raft.raft_log.last_index() {
            self.missed_heartbeats = 0;
            return;
        }
        self.missed_heartbeats += 1;
        if self.missed_heartbeats >= LOST_ENTRIES_HEARTBEATS {
            self.end(StopReason::lost_entries());
        }
    }

    /// Returns whether this member leads, and the sender rejects an entry that it has already
    /// acknowledged in this term.
    fn has_acknowledged(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let matched = raft.prs().get(message.from).map_or(0, |progress| progress.matched);
        raft.state == StateRole::Leader && message.term == raft.term && message.index <= matched
    }

    /// Checks that the library may process this message. The error is the reason for refusing it.
    pub(super) fn guard(&self, message: &Message) -> Result<(), &'static str> {
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        let current = message.term >= raft.term;
        if message.term > raft.term + TERM_JUMP_MAX {
            return Err("its term is too far ahead");
        }
        match message.get_msg_type() {
            // Raft trusts the peer's claim about this member's log.
            MessageType::MsgHeartbeat if current && message.commit > last => {
                Err("it says that more is committed here than the log holds")
            }
            MessageType::MsgAppendResponse if !message.reject && message.index > last => {
                Err("it says that the peer has entries that this member never sent")
            }
            // Raft would resend what the peer lacks, and neither side would notice that the peer
            // has lost part of its log: see `check_for_lost_entries`.
            MessageType::MsgAppendResponse if message.reject && self.has_acknowledged(message) => {
                Err("it says that the peer lacks what it has acknowledged")
            }
            MessageType::MsgSnapshot if self.writes.installing() => {
                Err("a snapshot is being installed already")
            }
            MessageType::MsgTimeoutNow if raft.leader_id != message.from => {
                Err("only the leader hands leadership over")
            }
            MessageType::MsgTimeoutNow if !self.may_campaign() || raft.prs().is_singleton() => {
                Err("this member cannot campaign now")
            }
            MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse
                if raft.state != StateRole::Leader && !self.all_persisted() =>
            {
                // This member requests votes only when its log is durable, so no response can be
                // valid yet.
                Err("nobody was asked for a vote yet")
            }
            MessageType::MsgReadIndex if raft.pending_read_count() >= REMOTE_READS_MAX => {
                Err("too many reads are waiting")
            }
            MessageType::MsgReadIndex if raft.state != StateRole::Leader => {
                Err("reads are not passed on")
            }
            _ => Ok(()),
        }
    }
}
