//! Notices early that the leader is gone, so that its followers need not wait for an election
//! timeout.
//!
//! A follower suspects a failure when its connection to the leader closes, or when several
//! heartbeats are missing. A leader that is busy, frozen or behind a bad link causes the same
//! symptoms. So the driver checks the leader's address
//! ([`Output::check_leader`](super::Output::check_leader)): the operating system there answers
//! however busy the process is. This member gives up the leader and campaigns only if the process
//! is gone, or nothing answers.
//!
//! This requires pre-votes: members that still follow the leader do not answer a candidate, and the
//! leader's next heartbeat ends the campaign. Without pre-votes, as in a group with stock managers,
//! the leader is not checked.

use raft::{
    INVALID_ID, StateRole,
    eraftpb::{Message, MessageType},
};

use super::{Campaign, Core};
use crate::RaftId;

/// Number of missing heartbeats after which the leader's address is checked. One lost packet can
/// delay that many, but then the leader passes the check.
const MISSING_HEARTBEATS: u32 = 3;

/// The largest group in which a member campaigns as soon as a candidate with a shorter log asks for
/// its vote. In a larger group, several members would do so at once, and split the votes.
const SMALL_GROUP: usize = 3;

/// A follower's state for detecting a dead leader early and for replacing it.
#[derive(Debug, Default)]
pub struct LeaderCheck {
    /// The check in progress.
    running: Option<Check>,
    /// Ticks since the last late tick.
    punctual_ticks: u32,
    /// The tick at which this member campaigns, unless another one has won by then.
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

    /// Reports that the next tick is late because this process, or its machine, was too busy.
    /// Messages that the leader sent meanwhile may not have been read yet.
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

    /// Returns whether this member may check its leader: it follows one, uses pre-votes, and could
    /// campaign itself.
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
            // Wait one extra tick, because the current one may be nearly over.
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

    /// Handles a pre-vote request in ways that raft does not (see [`LeaderCheck`]). While this
    /// member has a leader, it saves the request to answer it later. In a small group, it starts
    /// its own scheduled campaign at once if the candidate's log is behind.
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
