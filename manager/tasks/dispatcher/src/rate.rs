//! Limits the rate of assignment messages, so that a burst takes a bounded share of the leader's
//! CPU.
//!
//! A single change is sent at once. In a burst that would send each node a message for its first
//! task and others for the rest. So the more nodes have changes, the longer those of each are
//! gathered, and the messages are spread over time. Only the first messages after a pause of all
//! nodes are sent at once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::{timing::time_for, unanswered::UNANSWERED_MAX};

/// Maximum number of assignment messages a second, over all sessions. Each costs the leader about
/// 40 µs, and as much again for the status report that follows, so a burst takes at most a third of
/// a core.
const MESSAGES_PER_SECOND: u32 = 4_000;
/// Messages that may be sent at once after a pause.
const BURST_MESSAGES: u32 = 200;
/// Minimum time between two messages to one node: short compared with a round trip and an fsync,
/// and enough to find the tasks of one decision of the scheduler together.
const MESSAGE_INTERVAL_MIN: Duration = Duration::from_millis(5);

/// Time without a message after which the next changes begin a burst.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The scheduler counts as busy for this part of the gathering time after an assignment.
const SCHEDULER_IDLE_DIVISOR: u32 = 8;
/// While it is busy, new tasks are gathered for at most this multiple of the gathering time.
const SCHEDULER_WAIT_FACTOR: u32 = 4;
/// The period in which the scheduler's assignments are counted.
const ASSIGNMENT_WINDOW: Duration = Duration::from_secs(1);

/// The rate over all sessions. All times are of the same clock.
#[derive(Debug, Default)]
pub(super) struct MessageRate {
    waiting: WaitingQueues,
    slots: Mutex<Slots>,
    assignments: Mutex<RecentAssignments>,
}

impl MessageRate {
    /// Counts the queues with changes.
    pub fn waiting(&self) -> &WaitingQueues {
        &self.waiting
    }

    /// Returns until when to collect a node's changes: for as long as it takes to send a message to
    /// all waiting nodes. Call this again at that time, because more nodes may be waiting by then.
    pub fn gather_until(&self, first_change: Duration, last_message: Duration) -> Duration {
        let others = self.waiting.count().saturating_sub(1);
        let begins_burst = others < BURST_MESSAGES as usize
            && self.slots.lock().sent_since_pause(first_change) < BURST_MESSAGES;
        if begins_burst && first_change >= last_message + PAUSE_MIN {
            return first_change;
        }
        let gathered = first_change + time_for(others, MESSAGES_PER_SECOND);
        gathered.max(last_message + MESSAGE_INTERVAL_MIN)
    }

    /// Notes that the scheduler has assigned tasks, in a swarm with this many sessions.
    pub fn assigned(&self, tasks: usize, sessions: usize, now: Duration) {
        self.assignments.lock().add(tasks, sessions, now);
    }

    /// Returns until when a node's new tasks wait for more of them. In a large start, the scheduler
    /// needs longer than the gathering time, and each node would get several messages. Call this
    /// again at that time.
    pub fn await_scheduler_until(&self, first_change: Duration) -> Duration {
        let assignments = self.assignments.lock();
        // A scheduler that is slower than the messages never lets many nodes wait.
        let nodes = self.waiting.count().max(assignments.nodes());
        if nodes <= UNANSWERED_MAX {
            return first_change;
        }
        let gathering = time_for(nodes, MESSAGES_PER_SECOND);
        let idle_at = assignments.last_at + gathering / SCHEDULER_IDLE_DIVISOR;
        idle_at.min(first_change + gathering * SCHEDULER_WAIT_FACTOR)
    }

    /// Reserves and returns the time for the next message. The caller must then send it.
    pub fn next_slot(&self, now: Duration) -> Duration {
        self.slots.lock().next(now)
    }
}

/// Counts the queues with changes. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(super) struct WaitingQueues(Arc<AtomicUsize>);

impl WaitingQueues {
    /// Counts a queue that has received its first change.
    pub fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Stops counting a queue that is empty again, or was dropped.
    pub fn remove(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of queues with waiting changes.
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// Estimates how many nodes got a task in the window before the last assignment.
#[derive(Debug, Default)]
struct RecentAssignments {
    last_at: Duration,
    /// The number of the window of that time.
    window: u128,
    in_window: usize,
    in_previous_window: usize,
}

impl RecentAssignments {
    fn add(&mut self, tasks: usize, sessions: usize, now: Duration) {
        let window = now.as_millis() / ASSIGNMENT_WINDOW.as_millis();
        if window != self.window {
            self.in_previous_window = if window == self.window + 1 { self.in_window } else { 0 };
            (self.window, self.in_window) = (window, 0);
        }
        self.in_window = (self.in_window + tasks).min(sessions);
        self.last_at = now;
    }

    fn nodes(&self) -> usize {
        self.in_window.max(self.in_previous_window)
    }
}

/// Spreads messages over time.
#[derive(Debug, Default)]
struct Slots {
    /// When the messages so far would all be sent, without [`BURST_MESSAGES`].
    end: Duration,
    /// Messages since the last pause.
    sent: u32,
}

impl Slots {
    fn sent_since_pause(&self, now: Duration) -> u32 {
        if now >= self.end + PAUSE_MIN { 0 } else { self.sent }
    }

    fn next(&mut self, now: Duration) -> Duration {
        self.sent = self.sent_since_pause(now).saturating_add(1);
        let slot = self.end.saturating_sub(time_for(BURST_MESSAGES as usize, MESSAGES_PER_SECOND));
        self.end = self.end.max(now) + time_for(1, MESSAGES_PER_SECOND);
        slot.max(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn only_the_first_messages_of_a_burst_are_sent_at_once() {
        let rate = MessageRate::default();
        (0..101).for_each(|_| rate.waiting().add());
        for _ in 0..BURST_MESSAGES {
            assert_eq!(rate.gather_until(ms(5_000), ms(0)), ms(5_000));
            rate.next_slot(ms(5_000));
        }
        assert_eq!(rate.gather_until(ms(5_000), ms(0)), ms(5_025));
        assert_eq!(rate.gather_until(ms(7_000), ms(0)), ms(7_000));
    }

    #[test]
    fn the_more_nodes_have_changes_the_longer_they_are_gathered() {
        let rate = MessageRate::default();
        let mut waiting = 0;
        for (nodes, after_pause, in_burst) in
            [(1, 0, 0), (101, 0, 25), (1_001, 250, 250), (10_001, 2_500, 2_500)]
        {
            (waiting..nodes).for_each(|_| rate.waiting().add());
            waiting = nodes;
            assert_eq!(rate.gather_until(ms(5_000), ms(1_000)), ms(5_000 + after_pause), "{nodes}");
            assert_eq!(rate.gather_until(ms(5_000), ms(4_900)), ms(5_000 + in_burst), "{nodes}");
        }
        (1..waiting).for_each(|_| rate.waiting().remove());
        assert_eq!(rate.gather_until(ms(5_000), ms(4_999)), ms(5_004), "a message was just sent");
    }

    #[test]
    fn in_a_large_start_new_tasks_wait_for_the_scheduler_but_not_for_ever() {
        for (nodes, last_assignment, until) in
            [(1_000, 6_000, 5_000), (4_000, 6_000, 6_125), (4_000, 8_990, 9_000)]
        {
            let rate = MessageRate::default();
            (0..nodes).for_each(|_| rate.waiting().add());
            rate.assigned(1, nodes, ms(last_assignment));
            assert_eq!(rate.await_scheduler_until(ms(5_000)), ms(until), "{nodes}");
        }
    }

    #[test]
    fn a_large_start_is_gathered_also_if_the_messages_keep_up_with_the_scheduler() {
        for (tasks_per_second, sessions, wait_ms) in
            [(3_200, 10_000, 100), (3_200, 1_000, 0), (1_000, 10_000, 0)]
        {
            let rate = MessageRate::default();
            rate.waiting().add();
            for tenth in 0..=50 {
                rate.assigned(tasks_per_second / 10, sessions, ms(100 * tenth));
            }
            let until = rate.await_scheduler_until(ms(5_000));
            assert_eq!(until, ms(5_000 + wait_ms), "{tasks_per_second} on {sessions}");

            rate.assigned(1, sessions, ms(7_000));
            assert_eq!(rate.await_scheduler_until(ms(7_000)), ms(7_000), "after the start");
        }
    }

    #[test]
    fn messages_are_sent_at_the_permitted_rate() {
        let rate = MessageRate::default();
        let now = ms(5_000);
        let slots: Vec<Duration> = (0..4_200).map(|_| rate.next_slot(now)).collect();
        assert_eq!(slots[200], now);
        assert_eq!(slots[204], now + ms(1));
        assert_eq!(slots[4_199], now + ms(1_000) - ms(1) / 4);
        assert_eq!(rate.next_slot(now + ms(2_000)), now + ms(2_000), "after a pause");
    }
}
