//! The simulation's events, and the queue that orders them by virtual time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use skep_proto::raftpb;

use super::faults::DelayedFault;
use crate::core::RequestId;
use crate::{Joined, RaftId, SnapshotContents, SnapshotError, SnapshotMeta};

/// An event. Events for a member carry its instance number (`life`), and are ignored after a
/// restart.
pub enum SimEvent {
    /// A member's clock ticks.
    Tick { place: usize, life: u32 },
    /// A message arrives at an address.
    Arrive { from: usize, from_life: u32, addr: String, message: Box<raftpb::Message> },
    /// A delivery report arrives at the sender.
    Report { place: usize, life: u32, word: DeliveryReport },
    /// The log writer completes its current task.
    Written { place: usize, life: u32 },
    /// A snapshot was encoded, and is staged now.
    Encoded {
        place: usize,
        life: u32,
        meta: SnapshotMeta,
        contents: Result<SnapshotContents, SnapshotError>,
    },
    /// A member notifies its followers of commits.
    NotifyCommits { place: usize, life: u32 },
    /// A joiner's health check completes.
    Probed { place: usize, life: u32, request: RequestId, addr: String },
    /// A check whether the leader is gone completes.
    LeaderChecked { place: usize, life: u32, leader: RaftId, is_gone: bool },
    /// The answer to a join arrives at the joiner.
    Admitted { place: usize, joined: Joined, incarnation: u32 },
    /// A member starts again.
    Start { place: usize },
    /// The simulated operator takes its next action.
    Operator,
    /// The simulated clients take their turn.
    Turn,
    /// A fault is injected.
    Fault,
    /// A fault continues or ends.
    DelayedFault(DelayedFault),
}

/// A transport's report to its node.
#[derive(Clone, Copy, Debug)]
pub enum DeliveryReport {
    Unreachable(RaftId),
    Reachable(RaftId),
    Disconnected(RaftId),
    Snapshot(RaftId, bool),
    Removed,
}

struct Entry {
    at_ms: u64,
    order: u64,
    event: SimEvent,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.at_ms, self.order) == (other.at_ms, other.order)
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at_ms, self.order).cmp(&(other.at_ms, other.order))
    }
}

/// Pending events, ordered by time. Simultaneous events keep their insertion order.
#[derive(Default)]
pub struct Queue {
    heap: BinaryHeap<Reverse<Entry>>,
    order: u64,
    /// The virtual time, which is the time of the last event taken.
    pub now_ms: u64,
}

impl Queue {
    /// Adds an event after this delay.
    pub fn after(&mut self, delay_ms: u64, event: SimEvent) {
        self.order += 1;
        let entry = Entry { at_ms: self.now_ms + delay_ms, order: self.order, event };
        self.heap.push(Reverse(entry));
    }

    /// Removes the next event, and advances the virtual time to it.
    pub fn next(&mut self) -> Option<SimEvent> {
        let Reverse(entry) = self.heap.pop()?;
        self.now_ms = entry.at_ms;
        Some(entry.event)
    }
}
