//! Leadership as the state machine sees it: epochs, catching up after an election, proposals and
//! their tickets.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::{
    StateRole,
    eraftpb::{Entry, MessageType},
};

use super::{Core, Event, view};
use crate::{Epoch, PROPOSAL_BYTES_MAX, Refusal, Ticket, wire};

/// Maximum append messages per follower in one round of proposals. The rest is sent as the follower
/// responds.
const APPENDS_PER_ROUND_MAX: usize = 64;

/// This member's raft role, its open epoch, and its proposals in flight.
#[derive(Debug, Default)]
pub struct Leadership {
    role: StateRole,
    term: u64,
    /// The last log index at the time of the election. This member acts as the leader once that is
    /// applied.
    election_index: u64,
    /// Whether the last call to the state machine was `leading`, not `following`.
    announced: bool,
    epoch: Option<Epoch>,
    last_epoch: u64,
    /// Proposals in flight, ordered by index.
    tickets: VecDeque<(u64, Ticket)>,
    /// The node is stopping: no further epoch is opened.
    pub closing: bool,
}

impl Leadership {
    pub fn epoch(&self) -> Option<Epoch> {
        self.epoch
    }

    pub fn in_flight(&self) -> usize {
        self.tickets.len()
    }

    /// Removes and returns the ticket of an entry that has just committed, if it was proposed here
    /// and leadership was not lost since.
    pub fn take_ticket(&mut self, index: u64) -> Option<Ticket> {
        while let Some((at, ticket)) = self.tickets.front().copied() {
            if at > index {
                return None;
            }
            self.tickets.pop_front();
            if at == index {
                return Some(ticket);
            }
        }
        None
    }
}

impl Core {
    /// Returns the open epoch, if any.
    pub fn epoch(&self) -> Option<Epoch> {
        self.leadership.epoch
    }

    /// Proposes entries under the open epoch, in order. If one is refused, all later ones are too.
    pub fn propose(&mut self, proposals: impl IntoIterator<Item = (Ticket, Bytes)>) {
        let mut proposals = proposals.into_iter();
        if self.leadership.epoch.is_none() || self.ended {
            let why = if self.is_leader() { Refusal::StaleEpoch } else { Refusal::NotLeader };
            self.out.events.extend(proposals.map(|(ticket, _)| Event::Refused(ticket, why)));
            return;
        }

        // Accept proposals up to the first one that exceeds a limit.
        let mut taken = Vec::new();
        let mut entries = Vec::new();
        let mut bytes = self.raw.raft.uncommitted_size();
        let mut refusal = None;
        for (ticket, data) in proposals.by_ref() {
            let size = data.len();
            if size > PROPOSAL_BYTES_MAX {
                let bytes_max = PROPOSAL_BYTES_MAX;
                refusal = Some((ticket, Refusal::TooLarge { bytes: size, bytes_max }));
            } else if bytes > 0 && bytes + size > self.config.uncommitted_bytes_max as usize {
                refusal = Some((ticket, Refusal::Busy));
            } else {
                bytes += size;
                taken.push(ticket);
                entries.push(Entry { data, ..Entry::default() });
                continue;
            }
            break;
        }

        self.propose_entries(taken, entries, &mut refusal);

        // Later proposals build on the refused one, so they are refused too and the epoch ends.
        if let Some((ticket, why)) = refusal {
            self.out.events.push(Event::Refused(ticket, why));
            let rest = proposals.map(|(ticket, _)| Event::Refused(ticket, Refusal::StaleEpoch));
            self.out.events.extend(rest);
            self.end_epoch(Refusal::StaleEpoch);
        }
    }

    fn propose_entries(
        &mut self,
        taken: Vec<Ticket>,
        entries: Vec<Entry>,
        refusal: &mut Option<(Ticket, Refusal)>,
    ) {
        let Some(first_ticket) = taken.first().copied() else { return };
        let first = self.raw.raft.raft_log.last_index() + 1;
        let mut message = Core::message(MessageType::MsgPropose);
        message.set_entries(entries.into());
        match self.step_local(message) {
            Ok(()) => self.leadership.tickets.extend((first..).zip(taken)),
            Err(error) => {
                tracing::debug!("raft did not take a proposal: {error}");
                let rest = taken.into_iter().skip(1);
                let rest = rest.map(|ticket| Event::Refused(ticket, Refusal::StaleEpoch));
                self.out.events.push(Event::Refused(first_ticket, Refusal::Busy));
                self.out.events.extend(rest);
                match refusal {
                    Some((_, why)) => *why = Refusal::StaleEpoch,
                    None => self.end_epoch(Refusal::StaleEpoch),
                }
            }
        }
        self.fill_appends();
    }

    /// Sends further appends until each follower has been sent the whole log or is paused. Raft
    /// sends only one per follower and round, but a round can hold more entries than fit into one
    /// message.
    fn fill_appends(&mut self) {
        let raft = &mut self.raw.raft;
        let own = raft.id;
        let mut peers: Vec<u64> = raft.prs().iter().map(|(id, _)| *id).collect();
        peers.retain(|id| *id != own);
        for peer in peers {
            for _ in 0..APPENDS_PER_ROUND_MAX {
                let last = raft.raft_log.last_index();
                let Some(progress) = raft.prs().get(peer) else { break };
                let streaming = progress.state == raft::ProgressState::Replicate;
                if !streaming || progress.is_paused() || progress.next_idx > last {
                    break;
                }
                raft.send_append(peer);
            }
        }
    }

    /// Ends the open epoch, because a proposal after those passed to [`propose`](Self::propose) was
    /// refused by the queue.
    pub fn break_epoch(&mut self) {
        self.end_epoch(Refusal::StaleEpoch);
    }

    /// Returns the number of proposals in flight.
    pub fn in_flight(&self) -> usize {
        self.leadership.in_flight()
    }

    /// Ends the open epoch and prevents new ones, because the node is stopping.
    pub fn close(&mut self) {
        self.leadership.closing = true;
        self.end_epoch(Refusal::ShuttingDown);
    }

    pub(super) fn end_epoch(&mut self, why: Refusal) {
        if self.leadership.epoch.take().is_some() {
            self.out.events.push(Event::EpochEnded(why));
        }
    }

    /// Opens a new epoch when this member leads, has applied everything up to its election, and no
    /// proposal of the previous epoch is in flight.
    pub(super) fn open_epoch_if_possible(&mut self) {
        let applied = self.raw.raft.raft_log.applied;
        let possible = self.leadership.role == StateRole::Leader
            && self.is_leader()
            && self.leadership.epoch.is_none()
            && !self.leadership.closing
            && self.transfer.is_none()
            && self.leadership.tickets.is_empty()
            && applied >= self.leadership.election_index;
        if possible {
            self.leadership.last_epoch += 1;
            let epoch = Epoch(self.leadership.last_epoch);
            self.leadership.epoch = Some(epoch);
            self.leadership.announced = true;
            self.out.events.push(Event::Leading(epoch, applied));
        }
    }

    /// Tracks raft's role after each Ready.
    pub(super) fn follow_role(&mut self) {
        let raft = &self.raw.raft;
        let (role, term) = (raft.state, raft.term);
        if (role, term) == (self.leadership.role, self.leadership.term) {
            return;
        }
        if self.leadership.role != role {
            let leader = crate::RaftId(raft.leader_id);
            tracing::info!(role = ?view::role(role), term, %leader, "raft role changed");
        }
        if self.leadership.role == StateRole::Leader {
            self.lost_leadership();
        }
        self.leadership.role = role;
        self.leadership.term = term;
        self.commit_notify.clear();
        if role == StateRole::Leader {
            self.leadership.election_index = self.raw.raft.raft_log.last_index();
            self.peers.mark_all_reachable(self.membership.members().map(|member| member.raft_id));
        }
    }

    fn lost_leadership(&mut self) {
        self.leadership.tickets.clear();
        self.end_epoch(Refusal::NotLeader);
        if std::mem::take(&mut self.leadership.announced) {
            self.out.events.push(Event::Following);
        }
        self.changes_lost_leadership();
        self.learners_lost_leadership();
    }

    /// Appends a conf change to the log and returns its index. It bypasses raft's proposal path,
    /// where the library would decode the change and refuse the wire's type for learners.
    pub(super) fn append_conf_change(&mut self, data: Bytes) -> Option<u64> {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader || raft.has_pending_conf() {
            return None;
        }
        let index = raft.raft_log.last_index() + 1;
        let entry = crate::Entry { index, term: 0, kind: crate::EntryKind::ConfChange, data };
        if !raft.append_entry(&mut [wire::entry_to_raft(entry)]) {
            return None;
        }
        raft.pending_conf_index = index;
        raft.bcast_append();
        Some(index)
    }
}
