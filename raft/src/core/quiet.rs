//! A quiet group: while nothing is written, the leader sends one heartbeat in an election timeout.
//!
//! Such a heartbeat announces a pause, during which the follower's election timer is stopped. The
//! leader's own timer stops once all members have answered. After the pause, both timers run as
//! usual, so a leader or follower that falls silent is noticed at most one pause later. A closed
//! connection is handled at once. Pauses only delay timers, and so cannot break raft's safety.
//!
//! Raft does not use the field `reject_hint` in heartbeats and their responses. Here it carries the
//! length of the pause in ticks in a heartbeat, and [`AWAKE`] or [`QUIET`] in a response. Members
//! that leave it empty, such as those of earlier releases, keep the group awake.

use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};

use super::Core;
use crate::RaftId;

/// Election timeouts without a new entry after which a group becomes quiet. The steps of a
/// deployment follow each other more closely.
const IDLE_ELECTIONS: u64 = 5;

/// In a heartbeat response: the follower supports pauses, and its leader has not announced one.
const AWAKE: u64 = 1;
/// In a heartbeat response: the last heartbeat that the follower received announced a pause.
const QUIET: u64 = 2;

/// The quiet mode that a follower has reported in its last response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// The follower does not support pauses.
    #[default]
    Unsupported,
    Awake,
    /// The follower is paused, and checks its disk only every few minutes.
    Quiet,
}

/// This member's state for entering and leaving quiet mode.
#[derive(Debug, Default)]
pub struct Quiet {
    /// The last tick at which this member was not an idle leader, or was woken.
    busy_tick: u64,
    /// The end of the log at the last tick.
    last_index: u64,
    /// The last pause that this member has announced, or has been told of.
    pause: Option<Pause>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    term: u64,
    leader: u64,
    since_tick: u64,
    ticks: u64,
}

/// A copy of the message fields that quiet mode needs, because raft consumes the message itself.
pub struct Received {
    kind: MessageType,
    from: u64,
    term: u64,
    hint: u64,
    has_entries: bool,
}

impl Received {
    pub fn of(message: &Message) -> Received {
        Received {
            kind: message.get_msg_type(),
            from: message.from,
            term: message.term,
            hint: message.reject_hint,
            has_entries: !message.entries.is_empty(),
        }
    }
}

impl Core {
    /// Returns the number of upcoming ticks in which this member sends nothing by itself. The
    /// driver may deliver these ticks late and all at once, but before any other input, and at the
    /// latest together with the tick that follows them.
    pub fn paused_ticks(&self) -> u64 {
        if self.is_leader() && self.membership.len() == 1 {
            return if self.is_quiet() { self.pause_ticks() } else { 0 };
        }
        let Some(pause) = self.current_pause() else { return 0 };
        let has_heard = |member| self.peers.was_heard_since(member, pause.since_tick);
        if self.is_leader() && !(self.is_quiet() && self.others().all(has_heard)) {
            return 0;
        }
        (pause.since_tick + pause.ticks).saturating_sub(self.ticks)
    }

    /// Wakes the group if this member leads, so that each member checks its disk unless it has
    /// written recently. The checks are complete when
    /// [`has_unchecked_disks`](Self::has_unchecked_disks) is false: from then on, the status counts
    /// no member with a hung disk as reachable.
    pub fn check_disks(&mut self) {
        if self.is_leader() && !self.ended {
            let was_quiet = self.is_quiet();
            self.wake();
            if was_quiet {
                self.check_disk_if_due();
                self.raw.ping();
            }
        }
    }

    /// Returns whether this member leads, and counts a member as reachable whose disk may have been
    /// hung for minutes.
    pub fn has_unchecked_disks(&self) -> bool {
        let is_unchecked = |member| {
            self.peers.mode(member) == Mode::Quiet && self.peers.reachable_ticks(member).is_some()
        };
        self.is_leader() && (self.writes.is_checking_disk() || self.others().any(is_unchecked))
    }

    pub(super) fn is_quiet(&self) -> bool {
        if !self.is_leader() {
            return self.current_pause().is_some();
        }
        let idle_ticks = IDLE_ELECTIONS * u64::from(self.config.timing.election_ticks);
        self.ticks - self.quiet.busy_tick >= idle_ticks && self.is_idle()
    }

    /// Keeps the group awake for the next seconds, if this member leads.
    pub(super) fn wake(&mut self) {
        self.quiet.busy_tick = self.ticks;
    }

    pub(super) fn tick_quiet(&mut self) {
        if !self.is_idle() {
            self.wake();
        }
        self.quiet.last_index = self.raw.raft.raft_log.last_index();
    }

    /// Sets `reject_hint` in an outgoing message: the pause in a heartbeat, or this member's mode
    /// in a heartbeat response.
    pub(super) fn attach_quiet(&mut self, message: &mut Message) {
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if self.is_leader() && self.is_quiet() => {
                message.reject_hint = self.pause_ticks();
                // The tick after the pause sends the next heartbeat.
                self.begin_pause(self.pause_ticks() - 1);
            }
            MessageType::MsgHeartbeatResponse if self.config.timing.pre_vote => {
                message.reject_hint = if self.is_quiet() { QUIET } else { AWAKE };
            }
            _ => {}
        }
    }

    /// Updates the quiet state from a received message. Call it after raft has handled the message.
    pub(super) fn note_quiet(&mut self, message: &Received) {
        let (raft, from) = (&self.raw.raft, RaftId(message.from));
        let is_from_leader = raft.state == StateRole::Follower
            && (message.term, message.from) == (raft.term, raft.leader_id);
        match message.kind {
            MessageType::MsgHeartbeat if is_from_leader && message.hint > 0 => {
                self.begin_pause(message.hint.min(self.pause_ticks()));
            }
            MessageType::MsgHeartbeat | MessageType::MsgAppend if is_from_leader => {
                let was_quiet = self.quiet.pause.take().is_some();
                // The response waits for this empty write, as it would for a write of entries.
                if was_quiet && !message.has_entries {
                    self.check_disk_if_due();
                }
            }
            MessageType::MsgHeartbeatResponse => {
                let mode = match message.hint {
                    AWAKE => Mode::Awake,
                    QUIET => Mode::Quiet,
                    _ => Mode::Unsupported,
                };
                self.peers.set_mode(from, mode);
            }
            MessageType::MsgAppendResponse if self.peers.mode(from) == Mode::Quiet => {
                self.peers.set_mode(from, Mode::Awake);
            }
            // A vote request shows that the candidate is missing heartbeats.
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => self.wake(),
            _ => {}
        }
    }

    /// Returns whether this member leads, no entry has been added since the last tick, and all
    /// other members are reachable, support pauses and have the whole log.
    fn is_idle(&self) -> bool {
        let raft = &self.raw.raft;
        let last_index = raft.raft_log.last_index();
        let is_complete = |member: RaftId| {
            raft.prs().get(member.0).is_some_and(|progress| progress.matched == last_index)
                && self.peers.reachable_ticks(member).is_some()
                && self.peers.mode(member) != Mode::Unsupported
        };
        self.is_leader()
            && self.config.timing.pre_vote
            && self.quiet.last_index == last_index
            && self.transfer.is_none()
            && self.others().all(is_complete)
    }

    fn begin_pause(&mut self, ticks: u64) {
        let (term, leader) = (self.raw.raft.term, self.raw.raft.leader_id);
        self.quiet.pause = Some(Pause { term, leader, since_tick: self.ticks, ticks });
    }

    fn current_pause(&self) -> Option<Pause> {
        let raft = &self.raw.raft;
        self.quiet.pause.filter(|pause| (pause.term, pause.leader) == (raft.term, raft.leader_id))
    }

    fn pause_ticks(&self) -> u64 {
        u64::from(self.config.timing.election_ticks)
    }

    fn others(&self) -> impl Iterator<Item = RaftId> {
        self.membership.members().map(|member| member.raft_id).filter(|id| *id != self.own)
    }
}
