//! Converts raft's Readys to outputs.

use raft::{StateRole, eraftpb::MessageType};

use super::{Campaign, Core, Output, address, quiet::Received};
use crate::{Batch, RaftId, message_check::PeerMessage, wire};

impl Core {
    /// Returns the work that the driver must do now. The output is empty if there is nothing to do,
    /// or if too many writes are in flight; then one of them must be reported as durable first.
    pub fn ready(&mut self) -> Output {
        while !self.ended {
            self.advance_transfer();
            self.begin_read();
            self.begin_change();
            self.campaign_if_wanted();
            if !self.writes.has_room() || !self.raw.has_ready() {
                break;
            }
            self.advance();
        }
        if !self.ended {
            self.open_epoch_if_possible();
            self.take_snapshot_if_due();
        }
        std::mem::take(&mut self.out)
    }

    /// Handles a message from a peer.
    pub fn step(&mut self, message: PeerMessage) {
        let mut message = message.into_inner();
        if self.ended {
            return;
        }

        self.complete_configuration(&mut message);
        self.check_for_lost_entries(&message);
        if let Err(why) = self.guard(&message) {
            let (from, kind) = (message.from, message.get_msg_type());
            tracing::warn!(from = %RaftId(from), ?kind, "raft message refused: {why}");
            return;
        }

        self.note_candidate_address(&message);
        self.note_leader_address(&message);
        let from = RaftId(message.from);
        if self.locate(from).is_some() {
            self.peers.mark_reachable(from);
        }
        self.note_pre_vote(&message);

        let asks_for_vote = message.get_msg_type() == MessageType::MsgRequestVote;
        let waited =
            (self.raw.raft.state != StateRole::Leader).then_some(self.raw.raft.election_elapsed);
        let received = Received::of(&message);
        if let Err(error) = self.raw.step(message) {
            tracing::debug!("raft did not take a message: {error}");
        }
        self.note_quiet(&received);

        // Raft restarts the election timer at each new term, the paper only at a granted vote
        // (figure 2). Otherwise a candidate whose log is behind could keep this member from
        // campaigning.
        if let Some(ticks) = waited.filter(|_| asks_for_vote && self.raw.raft.vote != from.0) {
            self.raw.raft.election_elapsed = ticks;
        }

        if let Some(progress) = self.raw.raft.prs().get(from.0) {
            self.peers.mark_progress(from, progress.matched);
        }
        self.override_election_timeout();
    }

    /// Adds this member to a snapshot's voters if it is missing. A leader sends snapshots to
    /// members only, but etcd's raft sends them with the voters at the snapshot's index, and this
    /// member may have been added later. Raft would reject such a snapshot every time. The entry
    /// that adds this member follows the snapshot.
    fn complete_configuration(&self, message: &mut raft::eraftpb::Message) {
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return;
        }
        let configuration = message.mut_snapshot().mut_metadata().mut_conf_state();
        if !configuration.learners.contains(&self.own.0)
            && !configuration.voters.contains(&self.own.0)
        {
            configuration.voters.push(self.own.0);
        }
    }

    /// Processes one Ready.
    fn advance(&mut self) {
        let mut ready = self.raw.ready();
        self.override_election_timeout();
        self.follow_role();
        for state in ready.take_read_states() {
            self.read_confirmed(&state.request_ctx, state.index);
        }

        // A leader may send before it persists. A follower's messages come as persisted ones.
        for message in ready.take_messages() {
            self.send(message);
        }

        let messages = ready.take_persisted_messages();
        let batch = Batch {
            snapshot: (!ready.snapshot().is_empty())
                .then(|| wire::snapshot_from_raft(ready.snapshot())),
            hard_state: ready.hs().map(wire::hard_state_from_raft),
            entries: ready.entries().iter().map(wire::entry_from_raft).collect(),
        };
        if let Some(snapshot) = &batch.snapshot {
            self.install(snapshot);
        }
        self.raw.mut_store().append(ready.entries());

        let committed = ready.take_committed_entries();
        let changes_members =
            ready.entries().iter().chain(&committed).any(address::changes_members);
        let (number, must_write) = (ready.number(), ready.must_sync());
        self.raw.advance_append_async(ready);
        self.write(number, batch, must_write, messages);
        self.apply(committed);
        if changes_members {
            self.note_logged_addresses();
        }
    }

    fn campaign_if_wanted(&mut self) {
        let raft = &self.raw.raft;
        if self.campaign == Campaign::No || !self.campaign_would_run() {
            return;
        }
        let wanted = match self.campaign {
            Campaign::Wanted => true,
            Campaign::WithoutLeader => raft.leader_id == raft::INVALID_ID,
            Campaign::IfAlone | Campaign::No => raft.prs().is_singleton(),
        };
        self.campaign = Campaign::No;
        if wanted && raft.promotable() && raft.state != StateRole::Leader {
            if let Err(error) = self.raw.campaign() {
                self.fault("cannot campaign", &error);
            }
            self.override_election_timeout();
        }
    }

    /// Returns whether a campaign can start now: all entries are durable, and all committed ones
    /// are applied, since raft does not campaign with an unapplied conf change.
    fn campaign_would_run(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        !self.writes.installing() && self.all_persisted() && log.applied == log.committed
    }

    /// Stops following the leader, in the current term.
    pub(super) fn forget_leader(&mut self) {
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        self.override_election_timeout();
    }

    pub(super) fn message(kind: MessageType) -> raft::eraftpb::Message {
        let mut message = raft::eraftpb::Message::default();
        message.set_msg_type(kind);
        message
    }
}
