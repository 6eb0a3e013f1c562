//! Writes in flight, and the messages that wait for them.

use std::collections::VecDeque;

use raft::eraftpb;

use super::Core;
use crate::{Batch, HardState};

/// Maximum writes in flight. The log writer merges queued writes, so this bounds how far memory is
/// ahead of the disk: some tens of megabytes, with appends of up to 64 KiB and a few large ones. At
/// the limit, the core produces no more work until the disk has caught up.
pub const WRITES_IN_FLIGHT_MAX: usize = 64;

/// Election timeouts after which a leader with an unfinished write gives up leadership: its disk
/// has stalled, and others can commit without it. A follower that stores nothing for as long is
/// stalled too.
pub(super) const STALL_ELECTIONS: u64 = 3;

/// Election timeouts without a write after which a member makes an empty one. A member's responses
/// wait for its writes, so a hung disk is detected in an idle group too.
const IDLE_ELECTIONS: u64 = 10;

/// Election timeouts between empty writes in a [quiet](super::quiet) group: five minutes. Each
/// write costs the disk tens of kilobytes, and a caller that needs a fresh result wakes the group.
const QUIET_ELECTIONS: u64 = 300;

/// Heartbeat responses are dropped while this many messages wait for one write.
const WAITING_MESSAGES_MAX: usize = 1024;

#[derive(Debug)]
struct InFlightWrite {
    number: u64,
    /// The last Ready that this write makes durable.
    ready: u64,
    /// Messages to send when the write is durable.
    messages: Vec<eraftpb::Message>,
    snapshot_index: Option<u64>,
    since_tick: u64,
}

/// The writes that the driver has not reported as durable yet.
#[derive(Debug, Default)]
pub struct Writes {
    in_flight: VecDeque<InFlightWrite>,
    last_number: u64,
    /// The number of the last empty write.
    check_number: u64,
    /// The tick at which the last write completed.
    busy_tick: u64,
    /// A hard state in which only the commit index changed. Written with the next write, at the
    /// next tick at the latest.
    deferred: Option<HardState>,
}

impl Writes {
    pub fn has_room(&self) -> bool {
        self.in_flight.len() < WRITES_IN_FLIGHT_MAX
    }

    /// Returns whether an empty write that checks the disk is still in flight.
    pub fn is_checking_disk(&self) -> bool {
        self.in_flight.front().is_some_and(|write| write.number == self.check_number)
    }

    /// Returns whether a leader's snapshot is being written.
    pub fn installing(&self) -> bool {
        self.in_flight.iter().any(|write| write.snapshot_index.is_some())
    }
}

impl Core {
    /// Outputs the write of one Ready. Messages that need no write of this Ready still wait for
    /// earlier ones, because raft counts Readys as persisted in order.
    pub(super) fn write(
        &mut self,
        ready: u64,
        mut batch: Batch,
        must_write: bool,
        messages: Vec<eraftpb::Message>,
    ) {
        if must_write || batch.snapshot.is_some() || !batch.entries.is_empty() {
            if batch.hard_state.is_none() {
                batch.hard_state = self.writes.deferred.take();
            }
            self.writes.deferred = None;
            self.writes.last_number += 1;
            let number = self.writes.last_number;
            self.writes.in_flight.push_back(InFlightWrite {
                number,
                ready,
                messages,
                snapshot_index: batch.snapshot.as_ref().map(|snapshot| snapshot.meta.index),
                since_tick: self.ticks,
            });
            self.out.persist.push(super::Persist { number, batch });
            return;
        }

        // At most the commit index has changed, which does not justify a write of its own.
        if batch.hard_state.is_some() {
            self.writes.deferred = batch.hard_state;
        }
        match self.writes.in_flight.back_mut() {
            Some(last) => {
                last.ready = last.ready.max(ready);
                let has_room = last.messages.len() < WAITING_MESSAGES_MAX;
                let is_needed = |message: &eraftpb::Message| {
                    has_room || message.get_msg_type() != eraftpb::MessageType::MsgHeartbeatResponse
                };
                last.messages.extend(messages.into_iter().filter(is_needed));
            }
            None => {
                self.raw.on_persist_ready(ready);
                for message in messages {
                    self.send(message);
                }
            }
        }
    }

    /// Reports that all writes up to this number are durable.
    pub fn persisted(&mut self, number: u64) {
        if self.ended {
            return;
        }
        self.writes.busy_tick = self.ticks;
        while self.writes.in_flight.front().is_some_and(|write| write.number <= number) {
            let Some(write) = self.writes.in_flight.pop_front() else { break };
            self.raw.on_persist_ready(write.ready);
            if let Some(index) = write.snapshot_index {
                self.installed(index);
            }
            for message in write.messages {
                self.send(message);
            }
        }
        self.override_election_timeout();
    }

    /// Writes only the commit index, so that it does not lag far behind on the disk of an idle
    /// member.
    pub(super) fn flush_commit(&mut self) {
        if let Some(hard_state) = self.writes.deferred.take() {
            self.write_without_ready(Batch { hard_state: Some(hard_state), ..Batch::default() });
        }
    }

    fn write_without_ready(&mut self, batch: Batch) {
        self.writes.last_number += 1;
        let number = self.writes.last_number;
        self.writes.in_flight.push_back(InFlightWrite {
            number,
            // Readys are numbered from 1.
            ready: 0,
            messages: Vec::new(),
            snapshot_index: None,
            since_tick: self.ticks,
        });
        self.out.persist.push(super::Persist { number, batch });
    }

    /// Checks the disk with an empty write if nothing has been written for a long time.
    pub(super) fn check_disk_if_due(&mut self) {
        let elections = if self.is_quiet() { QUIET_ELECTIONS } else { IDLE_ELECTIONS };
        let idle_ticks = elections * u64::from(self.config.timing.election_ticks);
        if self.writes.in_flight.is_empty()
            && self.ticks - self.writes.busy_tick > idle_ticks
            && self.membership.len() > 1
        {
            self.write_without_ready(Batch::default());
            self.writes.check_number = self.writes.last_number;
        }
    }

    pub(super) fn tick_writes(&mut self) {
        if self.writes.has_room() {
            self.flush_commit();
        }
        self.check_disk_if_due();
        let limit = STALL_ELECTIONS * u64::from(self.config.timing.election_ticks);
        let stalled = |write: &InFlightWrite| self.ticks - write.since_tick > limit;
        if self.is_leader()
            && self.membership.voters().count() > 1
            && self.writes.in_flight.front().is_some_and(stalled)
        {
            tracing::error!("a write to the disk has timed out; giving up leadership");
            self.forget_leader();
        }
    }
}
