//! Commit notifications: when followers learn that entries have committed.
//!
//! Raft would notify them at once with an empty append: two extra messages per follower and write,
//! although the next append or heartbeat carries the commit index anyway. So the core omits that
//! message. Its driver calls [`Core::notify_commits`] a moment after [`Core::commits_unsent`] has
//! become true. Under load the next append comes first, and no extra message is sent. After the
//! last write of a burst, followers learn of the commit after that moment. No client waits for it.

use std::collections::BTreeMap;

use raft::{
    ProgressState, StateRole,
    eraftpb::{Message, MessageType},
};

use super::Core;
use crate::RaftId;

/// The highest commit index that this leader has sent to each member.
#[derive(Debug, Default)]
pub struct CommitNotifier {
    sent: BTreeMap<RaftId, u64>,
}

impl CommitNotifier {
    /// Records the commit index in an outgoing message.
    pub fn record(&mut self, message: &Message) {
        if matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat) {
            self.sent.insert(RaftId(message.to), message.commit);
        }
    }

    /// Forgets what was sent in another term.
    pub fn clear(&mut self) {
        self.sent.clear();
    }
}

impl Core {
    /// Returns whether this member leads, and some follower could apply a committed entry but has
    /// not been notified of the commit.
    pub fn commits_unsent(&self) -> bool {
        self.unsent_peers().next().is_some()
    }

    /// Sends the commit index to the followers that [`commits_unsent`](Self::commits_unsent) refers
    /// to.
    pub fn notify_commits(&mut self) {
        let unsent: Vec<u64> = self.unsent_peers().collect();
        for peer in unsent {
            self.raw.raft.send_append(peer);
            // Recorded now, because the message may be held back until earlier writes are durable.
            self.commit_notify.sent.insert(RaftId(peer), self.raw.raft.raft_log.committed);
        }
    }

    /// Returns the followers that are up to date but have not been sent the commit index. Lagging
    /// followers receive it with the entries that they still need.
    fn unsent_peers(&self) -> impl Iterator<Item = u64> {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader && !self.ended;
        let committed = raft.raft_log.committed;
        let peers = raft.prs().iter().filter(move |(id, _)| leads && **id != raft.id);
        peers.filter_map(move |(id, progress)| {
            let sent = self.commit_notify.sent.get(&RaftId(*id)).copied().unwrap_or_default();
            let follows = progress.state == ProgressState::Replicate && !progress.is_paused();
            (follows && sent < committed).then_some(*id)
        })
    }
}
