//! Notices early that the leader is gone, so that its followers need not wait for an election
//! timeout.
//!
//! Two signs make a follower suspicious: its connection to the leader has closed, or several
//! heartbeats are missing. A leader that is busy, frozen or behind a bad link shows them too. So
//! the driver checks the leader's address ([`Output::check_leader`](super::Output::check_leader)):
//! the system there answers however busy the process is. Only if the process is gone, or nothing
//! answers, this member gives up the leader and campaigns.
//!
//! That needs pre-votes: members that still follow the leader do not answer a candidate, and the
//! leader's next heartbeat ends its campaign. Without pre-votes, as beside stock managers, there
//! are no checks.

use raft::{
    INVALID_ID, StateRole,
    eraftpb::{Message, MessageType},
};

use super::{Campaign, Core};
use crate::RaftId;

/// Missing heartbeats before the leader's address is checked. A lost packet may cost as many; then
/// the leader answers.
const MISSING_HEARTBEATS: u32 = 3;

/// The largest group in which a member campaigns as soon as another one asks for a vote with a
/// shorter log. In a larger group, several would do so at once, and split the votes.
const SMALL_GROUP: usize = 3;

/// See the module.
#[derive(Debug, Default)]
pub struct LeaderCheck {
    /// The check in progress.
    running: Option<Check>,
    /// Ticks since the last one that came late.
    punctual_ticks: u32,
    /// The tick of this member's own campaign, if nobody else wins before.
    campaign_at: Option<u64>,
    /// The last pre-vote request that this member did not answer because it had a leader. The
    /// candidate may have noticed first that the leader is gone.
    unanswered: Option<(u64, Message)>,
}

#[derive(Clone, Copy, Debug)]
struct Check {
    leader: u64,
    term: u64,
    since_tick: u64,
}

impl Core {
    /// Reports that the connection to a member has closed.
    pub fn report_disconnected(&mut self, from: RaftId) {
        if from.0 == self.raw.raft.leader_id {
            self.check_leader();
        }
    }

    /// Reports the result of [`Output::check_leader`](super::Output::check_leader).
    pub fn leader_checked(&mut self, leader: RaftId, is_gone: bool) {
        let Some(check) = self.leader_check.running.take_if(|check| check.leader == leader.0)
        else {
            return;
        };
        let raft = &self.raw.raft;
        let follows = (check.leader, check.term) == (raft.leader_id, raft.term);
        let was_heard = (raft.election_elapsed as u64) < self.ticks - check.since_tick;
        if is_gone && follows && !was_heard && self.may_check() {
            tracing::info!(%leader, "the raft leader is gone");
            self.replace_leader(leader);
        }
    }

    /// Reports that the next tick comes late: this process, or its machine, was too busy. What the
    /// leader sent meanwhile may not have been read yet.
    pub fn tick_is_late(&mut self) {
        self.leader_check.punctual_ticks = 0;
    }

    pub(super) fn tick_leader_check(&mut self, is_paused: bool) {
        // The election timer, which shows whether the leader was heard, has not counted this tick.
        if let Some(check) = self.leader_check.running.as_mut().filter(|_| is_paused) {
            check.since_tick += 1;
        }
        self.leader_check.punctual_ticks = self.leader_check.punctual_ticks.saturating_add(1);
        let silence = MISSING_HEARTBEATS * self.config.timing.heartbeat_ticks;
        let is_silent = self.raw.raft.election_elapsed >= silence as usize;
        if is_silent && self.leader_check.punctual_ticks > silence {
            self.check_leader();
        }
        if self.leader_check.campaign_at.take_if(|at| *at <= self.ticks).is_some() {
            self.campaign = Campaign::WithoutLeader;
        }
    }

    /// Whether this member can judge its leader: it follows one, and could campaign itself.
    fn may_check(&self) -> bool {
        let raft = &self.raw.raft;
        let follows = raft.state == StateRole::Follower && raft.leader_id != INVALID_ID;
        follows && raft.pre_vote && raft.promotable() && !self.ended
    }

    fn check_leader(&mut self) {
        if self.leader_check.running.is_some() || !self.may_check() {
            return;
        }
        let raft = &self.raw.raft;
        let check = Check { leader: raft.leader_id, term: raft.term, since_tick: self.ticks };
        let leader = self.destination(RaftId(check.leader));
        if !leader.addr.is_empty() {
            self.leader_check.running = Some(check);
            self.out.check_leader = Some(leader);
        }
    }

    /// Elects another leader without waiting for an election timeout, because this one is gone. The
    /// members campaign one after the other, so that they do not split the votes.
    pub(super) fn replace_leader(&mut self, leader: RaftId) {
        self.forget_leader();
        let voters = self.raw.raft.prs().conf().voters().ids();
        let earlier = voters.iter().filter(|id| *id < self.own.0 && *id != leader.0).count();
        let election_ticks = u64::from(self.config.timing.election_ticks);
        let unanswered = self.leader_check.unanswered.take();
        let unanswered = unanswered.filter(|(tick, _)| self.ticks - tick < election_ticks);
        if earlier == 0 && unanswered.is_none() {
            self.campaign = Campaign::WithoutLeader;
            return;
        }
        // Without pre-votes, a second candidate would stop the first one.
        if self.raw.raft.pre_vote {
            // The present tick may be nearly over.
            self.leader_check.campaign_at = Some(self.ticks + 1 + earlier as u64);
        }
        if let Some((_, request)) = unanswered {
            self.note_pre_vote(&request);
            if let Err(error) = self.raw.step(request) {
                tracing::debug!("raft did not take a pre-vote request: {error}");
            }
            self.override_election_timeout();
        }
    }

    /// Handles what raft does not do with a pre-vote request: see [`LeaderCheck`].
    pub(super) fn note_pre_vote(&mut self, message: &Message) {
        if message.get_msg_type() != MessageType::MsgRequestPreVote {
            return;
        }
        let raft = &self.raw.raft;
        if raft.state == StateRole::Follower && raft.leader_id != INVALID_ID {
            self.leader_check.unanswered = Some((self.ticks, message.clone()));
            return;
        }
        let is_small = raft.prs().conf().voters().ids().len() <= SMALL_GROUP;
        let has_more = !raft.raft_log.is_up_to_date(message.index, message.log_term);
        if is_small && has_more && self.leader_check.campaign_at.take().is_some() {
            self.campaign = Campaign::WithoutLeader;
        }
    }
}
