//! The core: a group member as a state machine without I/O, clock or random source.
//!
//! Its inputs are ticks, messages from peers, proposals, requests, and reports of completed work:
//! writes persisted, health checks done, snapshots saved. Its [`Output`] says what to send, what to
//! persist, and what has happened. The driver (the node's task, or a simulation) executes each
//! output *before it calls the core again*, in this order:
//!
//! 1. [`Output::send`]: messages that may be sent at once. A message that must wait for a write is
//!    in the output after [`Core::persisted`] instead.
//! 2. [`Output::persist`]: write to disk in order. Any number of writes may be in flight; report
//!    each with [`Core::persisted`] when it is durable. A leader's appends are in `send` of the
//!    same output, so its own fsync and those of its followers run in parallel.
//! 3. [`Output::events`]: handle in order. [`Event::Apply`] counts as applied at the next call to
//!    the core.
//! 4. [`Output::check_leader`]: begin the check, and report its result when it completes.
//!
//! If [`Core::commits_unsent`] is true afterwards, the driver calls [`Core::notify_commits`] a
//! moment later.
//!
//! The same calls with the same values and seed produce the same outputs.

mod address;
mod apply;
mod commit_notify;
mod guard;
mod leader_check;
mod leadership;
mod learners;
mod membership_change;
mod membership_probe;
mod output;
mod peers;
mod quiet;
mod read;
mod ready;
mod recover;
mod snapshot;
mod transfer;
mod view;
mod writes;

use std::{sync::Arc, time::Duration};

pub use address::candidate_addr;
pub use output::{Answer, Envelope, Event, Output, Persist, RequestId};
use raft::{RawNode, StateRole, eraftpb};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
pub use recover::{Restored, prepare};
pub use writes::WRITES_IN_FLIGHT_MAX;

pub use crate::wire::attach_snapshot;

use crate::{
    Config, Member, Membership, RaftId, Settings, StartError, StopReason, log::MemLog, slog_bridge,
    wire,
};

/// Maximum entry bytes per append message; SwarmKit's setting.
const APPEND_BYTES_MAX: u64 = 65_535;

/// Maximum unanswered append messages per follower; SwarmKit's setting.
const APPENDS_IN_FLIGHT_MAX: usize = 256;

/// Maximum committed bytes that are applied at once, so that a long replay does not delay
/// heartbeats.
const APPLY_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A member of a raft group, as a state machine without I/O. The module's documentation describes
/// how to drive it.
pub struct Core {
    own: RaftId,
    config: Config,
    raw: RawNode<MemLog>,
    rng: StdRng,
    ticks: u64,
    membership: Arc<Membership>,
    /// The members that the leader reported when this member joined. They supply addresses that the
    /// membership does not have yet.
    initial_peers: Membership,
    addresses: address::Addresses,
    jitter: Jitter,
    leadership: leadership::Leadership,
    commit_notify: commit_notify::CommitNotifier,
    writes: writes::Writes,
    reads: read::Reads,
    changes: membership_change::MembershipChanges,
    learners: learners::Learners,
    transfer: Option<transfer::Transfer>,
    snapshots: snapshot::Snapshots,
    peers: peers::Peers,
    quiet: quiet::Quiet,
    leader_check: leader_check::LeaderCheck,
    campaign: Campaign,
    /// Consecutive heartbeats with a commit index beyond the log.
    missed_heartbeats: u32,
    ended: bool,
    out: Output,
}

/// Whether to campaign without waiting for an election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Campaign {
    No,
    /// After a start, when all committed entries are applied: only if this is the sole voter.
    IfAlone,
    /// Only if no leader is known by the time the campaign can start.
    WithoutLeader,
    Wanted,
}

/// Maximum spread of the time until the next campaign, in election timeouts.
const SPREAD_MAX: usize = 4;

/// The current election timeout, drawn from the core's own seed whenever raft draws one.
struct Jitter {
    drawn_for: (u64, StateRole, u64),
    ticks: usize,
    /// Campaigns since the last known leader.
    campaigns: usize,
}

impl Jitter {
    /// Returns the spread of the time until the next campaign, in election timeouts. Distant
    /// members collide if they start campaigns within one message latency of each other, and a
    /// member whose log is behind can keep the only eligible candidate from winning. So the spread
    /// grows with each lost election.
    fn spread(&mut self, (term, role, leader): (u64, StateRole, u64)) -> usize {
        let (drawn_term, drawn_role, _) = self.drawn_for;
        if leader != raft::INVALID_ID {
            self.campaigns = 0;
        }
        match role {
            StateRole::Follower if term != drawn_term => return 1,
            StateRole::Follower | StateRole::Leader => {}
            // The second phase of a campaign.
            StateRole::Candidate if drawn_role == StateRole::PreCandidate => {}
            StateRole::PreCandidate | StateRole::Candidate => self.campaigns += 1,
        }
        // The first two campaigns use raft's usual spread.
        self.campaigns.clamp(2, SPREAD_MAX + 1) - 1
    }
}

impl Core {
    /// Creates a member from its restored log (see [`prepare`]). The state machine already holds
    /// the snapshot; entries committed after it are in the first [`ready`](Self::ready).
    pub fn new(config: Config, restored: Restored) -> Result<Core, StartError> {
        let timing = config.timing;
        let own = restored.identity.own.raft_id;
        let applied = restored.log.snapshot_meta().map_or(0, |meta| meta.index);
        let raft_config = raft::Config {
            id: own.0,
            election_tick: timing.election_ticks as usize,
            max_election_tick: (1 + SPREAD_MAX) * timing.election_ticks as usize,
            heartbeat_tick: timing.heartbeat_ticks as usize,
            applied,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: APPENDS_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: timing.pre_vote,
            max_uncommitted_size: config.uncommitted_bytes_max,
            max_committed_size_per_ready: APPLY_BYTES_MAX,
            skip_bcast_commit: true,
            ..Default::default()
        };
        let raw = RawNode::new(&raft_config, restored.log, &slog_bridge::logger())
            .map_err(|error| StartError::Config(error.to_string()))?;

        let mut rng = StdRng::seed_from_u64(config.seed ^ own.0);
        let first_read = rng.random();
        let mut core = Core {
            own,
            raw,
            ticks: 0,
            membership: Arc::new(restored.membership),
            initial_peers: Membership::new(restored.identity.peers, []),
            addresses: address::Addresses::default(),
            jitter: Jitter {
                drawn_for: (u64::MAX, StateRole::Follower, 0),
                ticks: 0,
                campaigns: 0,
            },
            leadership: leadership::Leadership::default(),
            commit_notify: commit_notify::CommitNotifier::default(),
            writes: writes::Writes::default(),
            reads: read::Reads::new(first_read),
            changes: membership_change::MembershipChanges::default(),
            learners: learners::Learners::default(),
            transfer: None,
            snapshots: snapshot::Snapshots::new(applied, restored.snapshot_bytes),
            peers: peers::Peers::default(),
            quiet: quiet::Quiet::default(),
            leader_check: leader_check::LeaderCheck::default(),
            campaign: Campaign::IfAlone,
            missed_heartbeats: 0,
            ended: false,
            out: Output::default(),
            rng,
            config,
        };

        core.override_election_timeout();
        core.note_logged_addresses();
        core.out.events.push(Event::Members(core.membership.clone()));
        Ok(core)
    }

    /// Advances the group's clock by one tick.
    pub fn tick(&mut self) {
        if self.ended {
            return;
        }
        let is_paused = self.paused_ticks() > 0;
        self.ticks += 1;
        self.tick_peers(is_paused);
        self.tick_quiet();
        if !is_paused && (self.may_campaign() || self.raw.raft.state == StateRole::Leader) {
            self.raw.tick();
        }
        self.override_election_timeout();
        self.tick_leader_check(is_paused);
        self.tick_membership_probe();
        self.tick_writes();
        self.tick_reads();
        self.tick_changes();
        self.tick_learners();
        self.tick_transfer();
        self.tick_snapshots();
    }

    /// Campaigns as soon as the rules allow, without waiting for an election timeout.
    pub fn campaign(&mut self) {
        self.campaign = Campaign::Wanted;
    }

    /// Changes the settings that can change while a member runs. Returns the new tick length if it
    /// changed; the driver owns the clock.
    pub fn configure(&mut self, settings: Settings) -> Option<Duration> {
        let changed = self.config.timing.tick != settings.tick;
        self.config.timing.tick = settings.tick;
        self.config.timing.pre_vote = settings.pre_vote;
        self.config.snapshot_entries = settings.snapshot_entries;
        self.config.keep_entries = settings.keep_entries;
        self.raw.raft.pre_vote = settings.pre_vote;
        changed.then_some(settings.tick)
    }

    /// Outputs deferred writes (the commit index), before a stop.
    pub fn flush(&mut self) {
        self.flush_commit();
    }

    /// Reports that a message to a member was lost.
    pub fn report_unreachable(&mut self, to: RaftId) {
        self.peers.unreachable(to);
        self.wake();
        self.raw.report_unreachable(to.0);
        self.override_election_timeout();
    }

    /// Reports that a message to a member was delivered. A leader ignores this, and relies on the
    /// member's own responses instead.
    pub fn report_reachable(&mut self, to: RaftId) {
        if !self.is_leader() && to != self.own && self.membership.get(to).is_some() {
            self.peers.mark_reachable(to);
        }
    }

    /// Reports whether a `MsgSnap` was delivered.
    pub fn report_snapshot(&mut self, to: RaftId, delivered: bool) {
        let status =
            if delivered { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.raw.report_snapshot(to.0, status);
        self.override_election_timeout();
    }

    /// Reports that a peer says this member was removed.
    pub fn report_removed(&mut self) {
        self.end(StopReason::Removed);
    }

    /// Returns this member's raft id.
    pub fn own(&self) -> RaftId {
        self.own
    }

    /// Returns the membership as of the last applied entry.
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// Returns whether this member is raft's leader, caught up or not.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns whether the core has ended (it was removed, or raft failed) and does nothing more.
    pub fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns the member's status, without disk usage.
    pub fn status(&self) -> crate::Status {
        view::status(self)
    }

    /// Looks up a member in the membership, or among the peers reported when this member joined.
    fn locate(&self, raft_id: RaftId) -> Option<&Member> {
        if self.membership.is_removed(raft_id) {
            return None;
        }
        let (known, told) = (self.membership.get(raft_id), self.initial_peers.get(raft_id));
        // A membership that lacks this member predates the join, so the reported peers are newer.
        if self.membership.get(self.own).is_some() { known.or(told) } else { told.or(known) }
    }

    /// Returns a member with its newest known address. The address may be empty: a lagging member
    /// may not know the leader's address yet, and it never learns it unless it can respond.
    fn destination(&self, raft_id: RaftId) -> Member {
        let unknown = || Member { raft_id, node_id: String::new(), addr: String::new() };
        let mut member = self.locate(raft_id).cloned().unwrap_or_else(unknown);
        if let Some(newer) = self.addresses.newer(raft_id, &member.addr) {
            member.addr = newer.to_owned();
        }
        member
    }

    /// Replaces the election timeout that raft drew from its own random source by one from this
    /// core's seed. Must be called after everything that may change raft's state.
    fn override_election_timeout(&mut self) {
        let raft = &mut self.raw.raft;
        let now = (raft.term, raft.state, raft.leader_id);
        if now != self.jitter.drawn_for {
            let election = self.config.timing.election_ticks as usize;
            let longest = election * (1 + self.jitter.spread(now));
            self.jitter.ticks = self.rng.random_range(election as u64..longest as u64) as usize;
            self.jitter.drawn_for = now;
        }
        raft.set_randomized_election_timeout(self.jitter.ticks);
    }

    /// Returns whether a campaign may start. It may not while a snapshot is being installed,
    /// because raft would look for entries that are gone. In a group of one it also waits until the
    /// last entries are durable: the member would win at once, and lead with a log that it may
    /// still lose.
    fn may_campaign(&self) -> bool {
        !self.writes.installing() && (!self.raw.raft.prs().is_singleton() || self.all_persisted())
    }

    fn all_persisted(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
    }

    fn end(&mut self, reason: StopReason) {
        if !self.ended {
            self.ended = true;
            self.flush_commit();
            self.out.events.push(Event::Ended(reason));
        }
    }

    fn fault(&mut self, what: &str, error: &raft::Error) {
        self.end(StopReason::Fault(format!("{what}: {error}")));
    }

    /// Passes a message from this member itself to the library.
    fn step_local(&mut self, mut message: eraftpb::Message) -> raft::Result<()> {
        message.from = self.own.0;
        let outcome = self.raw.raft.step(message);
        self.override_election_timeout();
        outcome
    }

    fn send(&mut self, mut message: eraftpb::Message) {
        let to = RaftId(message.to);
        if self.membership.is_removed(to) {
            if message.get_msg_type() == eraftpb::MessageType::MsgSnapshot {
                self.raw.report_snapshot(to.0, raft::SnapshotStatus::Failure);
            }
            return;
        }
        let member = self.destination(to);
        self.attach_own_address(&mut message);
        self.attach_quiet(&mut message);
        self.commit_notify.record(&message);
        let snapshot = message.get_msg_type() == eraftpb::MessageType::MsgSnapshot;
        let envelope = Envelope { to: member, message: wire::message_to_wire(message) };
        if snapshot {
            self.out.send_snapshot.push(envelope);
        } else {
            self.out.send.push(envelope);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_timeout_spread_grows_with_each_lost_election() {
        use StateRole::{Candidate, Follower, PreCandidate};
        let mut jitter = Jitter { drawn_for: (1, Follower, 0), ticks: 0, campaigns: 0 };
        let mut spread = |term, role, leader| {
            let spread = jitter.spread((term, role, leader));
            jitter.drawn_for = (term, role, leader);
            spread
        };
        let campaigns = (1..8).map(|term| {
            let first = spread(term, PreCandidate, raft::INVALID_ID);
            assert_eq!(spread(term + 1, Candidate, raft::INVALID_ID), first);
            spread(term + 1, Follower, raft::INVALID_ID)
        });
        assert_eq!(campaigns.collect::<Vec<_>>(), [1, 1, 2, 3, 4, 4, 4]);
        assert_eq!(spread(9, Follower, raft::INVALID_ID), 1, "somebody else campaigns");
        assert_eq!(spread(10, Candidate, raft::INVALID_ID), 4, "without a pre-vote");
        assert_eq!(spread(10, Follower, 7), 1, "there is a leader");
    }
}
