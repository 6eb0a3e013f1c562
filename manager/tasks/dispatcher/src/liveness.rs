//! Liveness of nodes. Pure: the time is a parameter, and stops while the leader stalls
//! (`listening_time`).
//!
//! A heartbeat only moves the deadline in its session's [`HeartbeatDeadline`]. The queue notices
//! that when the old deadline expires, and reschedules. So an idle node costs one queue entry per
//! grace period, and a heartbeat costs none.
//!
//! A node whose deadline has expired is silent. The [`Brake`] decides when it is declared down.

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use skep_proto::{
    ids::{NodeId, SessionId},
    lost_nodes::LostNodeLimits,
};
use skep_work::long_timers;

use super::{
    brake::{Brake, Hold, NodeCounts},
    timing::{ORPHANED_AFTER, RECENT_LOSS_WINDOW, RECONNECT_TIMEOUT, reconnect_timeout},
};

/// The interval at which nodes held by the brake are reconsidered. Each pass counts all nodes.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// After an extension for reconnecting nodes, there is none for this many times its duration. So
/// flapping nodes delay the detection of failures for at most a third of the time.
const EXTENSION_COOLDOWN_FACTOR: u32 = 2;

/// The times at which a session's next heartbeat is overdue, and at which the session expires
/// without it.
#[derive(Debug, Default)]
pub struct HeartbeatDeadline {
    overdue_ms: AtomicU64,
    deadline_ms: AtomicU64,
}

impl HeartbeatDeadline {
    /// Creates the deadline of a session whose next heartbeat is overdue at `overdue`, and which is
    /// lost at `deadline`.
    pub fn until(overdue: Duration, deadline: Duration) -> Arc<HeartbeatDeadline> {
        let heartbeat = HeartbeatDeadline::default();
        heartbeat.extend(overdue, deadline);
        Arc::new(heartbeat)
    }

    /// Sets new times.
    pub fn extend(&self, overdue: Duration, deadline: Duration) {
        self.overdue_ms.store(millis(overdue), Ordering::Relaxed);
        self.deadline_ms.store(millis(deadline), Ordering::Relaxed);
    }

    /// Marks the next heartbeat as overdue from `now` on.
    pub fn missing(&self, now: Duration) {
        self.overdue_ms.store(millis(now), Ordering::Relaxed);
    }

    /// Extends the session to at least `grace` after its heartbeat is overdue, unless its node is
    /// known to be gone.
    pub fn prolong(&self, grace: Duration) {
        let overdue = self.overdue_ms.load(Ordering::Relaxed);
        if self.deadline() > overdue {
            self.deadline_ms.fetch_max(overdue.saturating_add(millis(grace)), Ordering::Relaxed);
        }
    }

    /// Returns whether the node's next heartbeat is overdue at `now`.
    pub fn is_overdue(&self, now: Duration) -> bool {
        self.overdue_ms.load(Ordering::Relaxed) <= millis(now)
    }

    fn deadline(&self) -> u64 {
        self.deadline_ms.load(Ordering::Relaxed)
    }
}

/// The liveness of a node.
#[derive(Clone, Debug)]
enum NodeState {
    /// The node has not registered with this leader yet.
    Unknown { deadline: u64 },
    /// A session is being opened.
    Registering { deadline: u64 },
    /// The node has a session, whose heartbeats are tracked.
    Live { session: SessionId, heartbeat: Arc<HeartbeatDeadline> },
    /// The node's deadline has expired, but it is not declared down yet.
    Silent { registered: bool },
    /// Down. It counts as part of a mass failure for a while.
    Down { recent_until: u64, orphaned_at: u64 },
}

impl NodeState {
    /// Returns when this state expires, or `None` for silent nodes, which have their own queue.
    fn deadline(&self) -> Option<u64> {
        match self {
            NodeState::Unknown { deadline } | NodeState::Registering { deadline } => {
                Some(*deadline)
            }
            NodeState::Live { heartbeat, .. } => Some(heartbeat.deadline()),
            NodeState::Silent { .. } => None,
            NodeState::Down { orphaned_at, .. } => Some(*orphaned_at),
        }
    }
}

/// The new state of a node whose deadline has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expired {
    /// The node has missed its deadline. Its session is over, if it had one.
    Silent {
        /// The node.
        node: NodeId,
        /// The session that has ended, if the node had one.
        session: Option<SessionId>,
    },
    /// The node stays unknown for now, because too many nodes fell silent together. Reported once.
    Held {
        /// The node.
        node: NodeId,
        /// Why the node is not declared down yet.
        hold: Hold,
    },
    /// The node is declared down.
    Down {
        /// The node.
        node: NodeId,
        /// Whether it had registered with this leader.
        registered: bool,
    },
    /// The node has been down for so long that its tasks are orphaned.
    DownTooLong {
        /// The node.
        node: NodeId,
    },
}

/// The liveness of all nodes, in order of their deadlines.
#[derive(Debug, Default)]
pub struct Liveness {
    nodes: HashMap<NodeId, Watched>,
    // Holds, for each node, the entry of its `queued_as`; entries of other numbers are stale.
    queue: BinaryHeap<Reverse<(u64, u64, NodeId)>>,
    queued: u64,
    /// Silent nodes, oldest first, with their `queued_as` and whether they were reported as held.
    silent: VecDeque<(NodeId, u64, bool)>,
    brake: Brake,
    /// When the brake decides again about nodes that it holds.
    next_release: Duration,
    /// No deadline expires before this time.
    extended_until: Duration,
    /// Before this time, a silent node that reconnects does not extend the deadlines of others.
    next_extension: Duration,
}

#[derive(Debug)]
struct Watched {
    state: NodeState,
    queued_as: u64,
    /// Managers without an engine run no tasks, so their silence says nothing about the others.
    runs_tasks: bool,
    /// The time until which the node counts as having just reconnected.
    reconnected_until: u64,
}

impl Liveness {
    /// Records that the node has not registered yet. It becomes silent unless it registers by
    /// `deadline`.
    pub fn unknown(&mut self, node: NodeId, deadline: Duration) {
        self.set(node, NodeState::Unknown { deadline: millis(deadline) });
    }

    /// Records that the node is registering. It becomes silent unless it succeeds within `grace`.
    pub fn registering(&mut self, node: NodeId, now: Duration, grace: Duration) {
        // If one node reconnects after a mass failure, others are likely to follow, so they get
        // time for it.
        if self.is_silent(&node) && now >= self.next_extension {
            let returned = now + reconnect_timeout(self.silent.len());
            self.extend_deadlines(returned);
            self.next_extension = returned + EXTENSION_COOLDOWN_FACTOR * (returned - now);
        }
        if let Some(watched) = self
            .nodes
            .get_mut(&node)
            .filter(|watched| !matches!(watched.state, NodeState::Down { .. }))
        {
            watched.reconnected_until = millis(now + RECONNECT_TIMEOUT);
        }
        self.set(node, NodeState::Registering { deadline: millis(now + grace) });
    }

    /// Records that the node has a session, which lasts until the heartbeat deadline.
    pub fn live(&mut self, node: NodeId, session: SessionId, heartbeat: Arc<HeartbeatDeadline>) {
        self.set(node, NodeState::Live { session, heartbeat });
    }

    /// Records that the node was already down when the leadership began.
    pub fn down_before(&mut self, node: NodeId) {
        let orphaned_at = millis(long_timers::scaled(ORPHANED_AFTER));
        self.set(node, NodeState::Down { recent_until: 0, orphaned_at });
    }

    /// Expires the session at once, unless the node has another one.
    pub fn gone(&mut self, node: &NodeId, session: SessionId, now: Duration) {
        let heartbeat = match self.nodes.get(node).map(|watched| &watched.state) {
            Some(NodeState::Live { session: held, heartbeat, .. }) if *held == session => {
                heartbeat.clone()
            }
            _ => return,
        };
        heartbeat.extend(now, now);
        self.set(*node, NodeState::Live { session, heartbeat });
    }

    /// Records whether the node can run tasks. By default it can.
    pub fn set_runs_tasks(&mut self, node: &NodeId, runs_tasks: bool) {
        if let Some(watched) = self.nodes.get_mut(node) {
            watched.runs_tasks = runs_tasks;
        }
    }

    /// Stops tracking a node that is no longer part of the cluster.
    pub fn forget(&mut self, node: &NodeId) {
        self.nodes.remove(node);
    }

    /// Postpones all deadlines to at least `until`, so that nodes that lost their sessions have
    /// time to reconnect.
    pub fn extend_deadlines(&mut self, until: Duration) {
        self.extended_until = self.extended_until.max(until);
    }

    /// Whether an extension of all deadlines is in effect at `now`.
    pub fn are_deadlines_extended(&self, now: Duration) -> bool {
        now < self.extended_until
    }

    /// Returns the nodes that have not registered with this leader yet, sorted.
    pub fn still_unknown(&self) -> Vec<NodeId> {
        let mut nodes: Vec<_> = self
            .nodes
            .iter()
            .filter(|(_, watched)| matches!(watched.state, NodeState::Unknown { .. }))
            .map(|(node, _)| *node)
            .collect();
        nodes.sort_unstable();
        nodes
    }

    /// Whether the node has not registered with this leader yet.
    pub fn is_unknown(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|w| matches!(w.state, NodeState::Unknown { .. }))
    }

    /// Returns the node's session whose heartbeats are being tracked.
    pub fn session_of(&self, node: &NodeId) -> Option<SessionId> {
        match &self.nodes.get(node)?.state {
            NodeState::Live { session, .. } => Some(*session),
            _ => None,
        }
    }

    /// Returns whether the node is silent but not yet declared down.
    pub fn is_silent(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|w| matches!(w.state, NodeState::Silent { .. }))
    }

    /// Returns whether the node has been declared down.
    pub fn is_down(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|w| matches!(w.state, NodeState::Down { .. }))
    }

    /// Returns the number of silent nodes that are not yet declared down.
    pub fn held(&self) -> usize {
        self.silent.iter().filter(|(node, number, _)| self.is_queued_as(node, *number)).count()
    }

    /// Whether [`sweep`](Self::sweep) has anything to decide at `now`.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let expired = self.first_expired(now).is_some();
        let held = !self.silent.is_empty() && now >= self.next_release;
        !self.are_deadlines_extended(now) && (expired || held)
    }

    /// Returns the events up to `now`, in order.
    pub fn sweep(&mut self, now: Duration, limits: &LostNodeLimits) -> Vec<Expired> {
        let mut expired = Vec::new();
        if self.are_deadlines_extended(now) {
            return expired;
        }
        while let Some(node) = self.first_expired(now) {
            self.queue.pop();
            let session = match self.nodes.get(&node).map(|watched| &watched.state) {
                Some(NodeState::Live { session, .. }) => Some(*session),
                Some(NodeState::Down { .. }) => {
                    expired.push(Expired::DownTooLong { node });
                    self.forget(&node);
                    continue;
                }
                _ => None,
            };
            expired.push(Expired::Silent { node, session });
            self.set(node, NodeState::Silent { registered: session.is_some() });
        }
        self.release(now, limits, &mut expired);
        expired
    }

    /// Returns the node at the head of the queue if its deadline has passed. Heartbeats do not
    /// update the queue, so this first requeues the entries whose deadlines they have extended.
    fn first_expired(&mut self, now: Duration) -> Option<NodeId> {
        loop {
            let Reverse((at, number, node)) = *self.queue.peek()?;
            if at > millis(now) {
                return None;
            }
            let watched = self.nodes.get(&node).filter(|watched| watched.queued_as == number);
            let later = watched.and_then(|w| w.state.deadline()).filter(|at| *at > millis(now));
            if watched.is_some() && later.is_none() {
                return Some(node);
            }
            self.queue.pop();
            self.queue.extend(later.map(|deadline| Reverse((deadline, number, node))));
        }
    }

    /// Declares those silent nodes down that the brake allows.
    fn release(&mut self, now: Duration, limits: &LostNodeLimits, expired: &mut Vec<Expired>) {
        let has_new = self.silent.back().is_some_and(|(.., reported)| !reported);
        if !has_new && now < self.next_release {
            return;
        }

        // Drop the entries of nodes that were removed or have changed state since they were queued.
        let nodes = &self.nodes;
        self.silent.retain(|(node, number, _)| {
            nodes.get(node).is_some_and(|watched| watched.queued_as == *number)
        });
        if self.silent.is_empty() {
            return;
        }

        self.next_release = now + RELEASE_INTERVAL;
        let (allowed, hold) = self.brake.allows(now, limits, self.counts(now));
        let released: Vec<_> = self.silent.drain(..allowed.min(self.silent.len())).collect();
        self.brake.lost(released.len());
        for (node, ..) in released {
            let state = self.nodes.get(&node).map(|watched| &watched.state);
            let registered = matches!(state, Some(NodeState::Silent { registered: true }));
            expired.push(Expired::Down { node, registered });
            let recent_until = now + RECENT_LOSS_WINDOW;
            let orphaned_at = now + long_timers::scaled(ORPHANED_AFTER);
            let (recent_until, orphaned_at) = (millis(recent_until), millis(orphaned_at));
            self.set(node, NodeState::Down { recent_until, orphaned_at });
        }

        // Report each node that is held back, once.
        for (node, _, reported) in self.silent.iter_mut().filter(|(.., reported)| !reported) {
            *reported = true;
            expired.push(Expired::Held { node: *node, hold });
        }
    }

    fn counts(&self, now: Duration) -> NodeCounts {
        let mut counts = NodeCounts::default();
        for watched in self.nodes.values().filter(|watched| watched.runs_tasks) {
            let silent = match &watched.state {
                // Down for long: not part of what is happening now.
                NodeState::Down { recent_until, .. } if *recent_until <= millis(now) => continue,
                NodeState::Down { .. } | NodeState::Silent { .. } => true,
                NodeState::Live { heartbeat, .. } => heartbeat.is_overdue(now),
                NodeState::Unknown { .. } | NodeState::Registering { .. } => false,
            };
            counts.nodes += 1;
            counts.returned += usize::from(millis(now) < watched.reconnected_until);
            counts.silent += usize::from(silent);
        }
        counts
    }

    fn set(&mut self, node: NodeId, state: NodeState) {
        self.queued += 1;
        match state.deadline() {
            Some(deadline) => self.queue.push(Reverse((deadline, self.queued, node))),
            None => self.silent.push_back((node, self.queued, false)),
        }
        let (runs_tasks, reconnected_until) =
            self.nodes.get(&node).map_or((true, 0), |was| (was.runs_tasks, was.reconnected_until));
        self.nodes
            .insert(node, Watched { state, queued_as: self.queued, runs_tasks, reconnected_until });
        // Registering again and again leaves stale entries of far deadlines behind: never more than
        // nodes.
        if self.queue.len() > 2 * self.nodes.len() + 64 {
            let nodes = &self.nodes;
            self.queue.retain(|Reverse((_, number, node))| {
                nodes.get(node).is_some_and(|watched| watched.queued_as == *number)
            });
        }
    }

    fn is_queued_as(&self, node: &NodeId, number: u64) -> bool {
        self.nodes.get(node).is_some_and(|watched| watched.queued_as == number)
    }
}

fn millis(moment: Duration) -> u64 {
    u64::try_from(moment.as_millis()).unwrap_or(u64::MAX)
}
