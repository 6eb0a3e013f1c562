//! Tracks which peers are reachable and store entries.
//!
//! A leader judges by what a peer itself sends, and by its replication progress. A delivered
//! message proves too little: another member may have the address now, or the peer's disk may hang.
//! Other members only have the transport's reports.

use std::{collections::BTreeMap, time::Duration};

use super::{Core, quiet::Mode, writes::STALL_ELECTIONS};
use crate::RaftId;

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    answers: bool,
    /// Whether the peer lacks entries, and has stored none for too long.
    is_stalled: bool,
    heard_tick: u64,
    since_tick: u64,
    matched: u64,
    /// The last tick at which the peer had the whole log, or stored more of it.
    progress_tick: u64,
    /// See [`PeerStatus::silent_for`](crate::PeerStatus::silent_for).
    silent_for: Duration,
    mode: Mode,
}

/// The reachability and replication progress of each peer.
#[derive(Debug, Default)]
pub struct Peers {
    peers: BTreeMap<RaftId, Peer>,
    now: u64,
}

impl Peers {
    /// Records that the peer has shown a sign of life.
    pub fn mark_reachable(&mut self, raft_id: RaftId) {
        let now = self.now;
        let peer =
            self.peers.entry(raft_id).or_insert(Peer { progress_tick: now, ..Peer::default() });
        if !peer.answers {
            peer.since_tick = now;
        }
        peer.answers = true;
        peer.heard_tick = now;
        if !peer.is_stalled {
            peer.silent_for = Duration::ZERO;
        }
    }

    /// Gives all members one election timeout to respond to a new leader before they count as
    /// unreachable.
    pub fn mark_all_reachable(&mut self, members: impl Iterator<Item = RaftId>) {
        for member in members {
            self.mark_reachable(member);
        }
    }

    /// Records that a message to the peer was lost.
    pub fn unreachable(&mut self, raft_id: RaftId) {
        if let Some(peer) = self.peers.get_mut(&raft_id) {
            peer.answers = false;
        }
    }

    /// Forgets a peer that was removed from the group.
    pub fn forget(&mut self, raft_id: RaftId) {
        self.peers.remove(&raft_id);
    }

    /// Records that the peer's log matches the leader's up to `matched`.
    pub fn mark_progress(&mut self, raft_id: RaftId, matched: u64) {
        if let Some(peer) = self.peers.get_mut(&raft_id).filter(|peer| peer.matched != matched) {
            (peer.matched, peer.progress_tick, peer.is_stalled) = (matched, self.now, false);
        }
    }

    /// Records the quiet mode that the peer has reported in a response to this leader.
    pub fn set_mode(&mut self, raft_id: RaftId, mode: Mode) {
        if let Some(peer) = self.peers.get_mut(&raft_id) {
            peer.mode = mode;
        }
    }

    pub fn mode(&self, raft_id: RaftId) -> Mode {
        self.peers.get(&raft_id).map_or(Mode::Unsupported, |peer| peer.mode)
    }

    pub fn was_heard_since(&self, raft_id: RaftId, tick: u64) -> bool {
        self.peers.get(&raft_id).is_some_and(|peer| peer.heard_tick >= tick)
    }

    /// Returns how long the peer has been silent or stalled, as seen by this leader.
    pub fn silent_for(&self, raft_id: RaftId) -> Duration {
        self.peers.get(&raft_id).map_or(Duration::ZERO, |peer| peer.silent_for)
    }

    /// Returns whether the peer answers, but stores no entries.
    pub fn is_stalled(&self, raft_id: RaftId) -> bool {
        self.peers.get(&raft_id).is_some_and(|peer| peer.answers && peer.is_stalled)
    }

    /// Returns for how many ticks the peer has been reachable without interruption, or `None` if it
    /// is unreachable or stalled.
    pub fn reachable_ticks(&self, raft_id: RaftId) -> Option<u64> {
        let peer = self.peers.get(&raft_id).filter(|peer| peer.answers && !peer.is_stalled)?;
        Some(self.now - peer.since_tick)
    }
}

impl Core {
    /// Updates the reachability of all peers on a leader. Every member answers each heartbeat, so
    /// one that is silent for an election timeout is unreachable. Paused ticks do not count.
    /// Members that do not lead expect no messages from their peers.
    pub(super) fn tick_peers(&mut self, is_paused: bool) {
        self.peers.now += 1;
        let (now, leads, timing) = (self.peers.now, self.is_leader(), self.config.timing);
        let election = u64::from(timing.election_ticks);
        let raft = &self.raw.raft;
        for (raft_id, peer) in &mut self.peers.peers {
            let Some(progress) = raft.prs().get(raft_id.0).filter(|_| leads) else {
                (peer.silent_for, peer.progress_tick, peer.is_stalled) =
                    (Duration::ZERO, now, false);
                continue;
            };
            // Learners have a separate deadline for catching up, so they never count as stalled.
            if progress.matched >= raft.raft_log.last_index()
                || self.membership.is_learner(*raft_id)
            {
                peer.progress_tick = now;
            }
            peer.is_stalled = now - peer.progress_tick > STALL_ELECTIONS * election;
            peer.heard_tick += u64::from(is_paused);
            peer.answers &= now - peer.heard_tick <= election;
            // A large snapshot takes long, and its receiver is not dead.
            if !(peer.answers && progress.state == raft::ProgressState::Snapshot) {
                peer.silent_for += timing.tick;
            }
        }
    }
}
