//! Leadership transfer.
//!
//! First, new proposals are refused and those in flight are allowed to commit, so that their
//! proposers get a definite result. Then raft brings the successor's log up to date and tells it to
//! campaign at once.
//!
//! A follower can request a transfer with the message that etcd's followers send. This is used for
//! stock leaders only; a Skep leader is asked by an rpc, which waits for proposals.

use raft::{ProgressState, StateRole, eraftpb::MessageType};

use super::{Answer, Core, Event, RequestId};
use crate::{RaftId, Refusal, TransferError};

/// Timeouts of the steps of a transfer, in election timeouts. Raft itself gives up after one. After
/// this member has stopped leading, the successor still has to win its election, which takes a
/// round trip, and announce it.
const STEP_ELECTIONS: u64 = 1;
const ELECTION_ELECTIONS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Draining,
    HandingOver,
    /// This member no longer leads, and waits to learn the new leader.
    Waiting,
    /// Another member leads, and was asked to transfer leadership.
    Asked {
        leader: u64,
    },
}

/// A leadership transfer in progress.
#[derive(Debug)]
pub struct Transfer {
    request: RequestId,
    to: RaftId,
    phase: Phase,
    /// The tick at which the current phase started.
    since_tick: u64,
}

impl Transfer {
    fn enter(&mut self, phase: Phase, now_tick: u64) {
        self.phase = phase;
        self.since_tick = now_tick;
    }

    fn elections_max(&self) -> u64 {
        match self.phase {
            Phase::Draining | Phase::HandingOver => STEP_ELECTIONS,
            Phase::Asked { .. } | Phase::Waiting => ELECTION_ELECTIONS,
        }
    }
}

impl Core {
    /// Asks the leader, another member, to transfer leadership to `to`, or to this member.
    pub fn request_leadership(&mut self, request: RequestId, to: Option<RaftId>) {
        let to = to.unwrap_or(self.own);
        let leader = self.raw.raft.leader_id;
        let refusal = if self.is_leader() || leader == raft::INVALID_ID {
            Some(TransferError::NotLeader)
        } else if let Some(transfer) = &self.transfer {
            Some(TransferError::UnderWay(transfer.to))
        } else if to.0 == leader || !self.membership.is_voter(to) {
            Some(TransferError::BadTarget(to))
        } else {
            None
        };
        if let Some(error) = refusal {
            self.out.events.push(Event::Answer(request, Answer::Transfer(Err(error))));
            return;
        }
        let mut message = Core::message(MessageType::MsgTransferLeader);
        (message.from, message.to, message.term) = (to.0, leader, self.raw.raft.term);
        self.send(message);
        let phase = Phase::Asked { leader };
        self.transfer = Some(Transfer { request, to, phase, since_tick: self.ticks });
    }

    /// Transfers leadership to `to`, or else to the member with the most complete log. Among
    /// equals, the one that has been reachable for longest wins.
    pub fn transfer_to(&mut self, request: RequestId, to: Option<RaftId>) {
        let refusal = if !self.is_leader() {
            Some(TransferError::NotLeader)
        } else {
            self.transfer.as_ref().map(|transfer| TransferError::UnderWay(transfer.to))
        };
        let target = match (refusal, to) {
            (Some(error), _) => Err(error),
            (None, Some(to)) if self.can_take_over(to) => Ok(to),
            (None, Some(to)) => Err(TransferError::BadTarget(to)),
            (None, None) => self.successor().ok_or(TransferError::NoTarget),
        };
        match target {
            Err(error) => {
                self.out.events.push(Event::Answer(request, Answer::Transfer(Err(error))));
            }
            Ok(to) => {
                self.end_epoch(Refusal::ShuttingDown);
                let phase = Phase::Draining;
                self.transfer = Some(Transfer { request, to, phase, since_tick: self.ticks });
                self.advance_transfer();
            }
        }
    }

    fn can_take_over(&self, to: RaftId) -> bool {
        to != self.own && self.membership.is_voter(to) && self.peers.reachable_ticks(to).is_some()
    }

    fn successor(&self) -> Option<RaftId> {
        let candidates = self.membership.members().map(|member| member.raft_id);
        candidates.filter(|member| self.can_take_over(*member)).max_by_key(|member| {
            let progress = self.raw.raft.prs().get(member.0);
            let streaming = progress.is_some_and(|it| it.state == ProgressState::Replicate);
            let matched = progress.map_or(0, |it| it.matched);
            (streaming, matched, self.peers.reachable_ticks(*member))
        })
    }

    /// Continues a transfer. Called whenever something relevant may have changed.
    pub(super) fn advance_transfer(&mut self) {
        let Some(transfer) = &mut self.transfer else { return };
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader;
        match transfer.phase {
            Phase::Draining | Phase::HandingOver if !leads => {
                transfer.enter(Phase::Waiting, self.ticks);
            }
            Phase::Asked { leader } if raft.leader_id != leader => {
                transfer.enter(Phase::Waiting, self.ticks);
            }
            _ => {}
        }
        match transfer.phase {
            Phase::Draining if self.leadership.in_flight() == 0 => {
                transfer.enter(Phase::HandingOver, self.ticks);
                let to = transfer.to.0;
                self.raw.transfer_leader(to);
                self.override_election_timeout();
            }
            Phase::Waiting if raft.leader_id != raft::INVALID_ID => {
                let leader = RaftId(raft.leader_id);
                self.finish_transfer(Ok(leader));
            }
            Phase::Draining | Phase::HandingOver | Phase::Waiting | Phase::Asked { .. } => {}
        }
    }

    pub(super) fn tick_transfer(&mut self) {
        self.advance_transfer();
        let election = u64::from(self.config.timing.election_ticks);
        let late = |transfer: &Transfer| {
            self.ticks - transfer.since_tick > transfer.elections_max() * election
        };
        if let Some(transfer) = self.transfer.as_ref().filter(|transfer| late(transfer)) {
            let to = transfer.to;
            self.raw.raft.abort_leader_transfer();
            self.finish_transfer(Err(TransferError::TimedOut(to)));
        }
    }

    fn finish_transfer(&mut self, outcome: Result<RaftId, TransferError>) {
        if let Some(transfer) = self.transfer.take() {
            self.out.events.push(Event::Answer(transfer.request, Answer::Transfer(outcome)));
        }
    }
}
