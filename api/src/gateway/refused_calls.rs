//! Counts the calls that the gateway refuses, and logs them at a limited rate.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Denied;
use crate::Caller;

/// A refused node usually retries for ever, so only one line is logged per node and method in this
/// interval.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The most lines in one interval, whatever the number of nodes.
const LINES_MAX: usize = 10;

/// The refused calls of a listener.
#[derive(Debug, Default)]
pub struct RefusedCalls(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    count: u64,
    interval_start: Option<Instant>,
    /// The pairs of node and method that were already logged in this interval.
    logged: BTreeSet<(Arc<str>, &'static str)>,
}

impl RefusedCalls {
    /// Returns the number of refused calls, including those that were not logged.
    pub fn count(&self) -> u64 {
        self.0.lock().count
    }

    pub(super) fn record(&self, method: &'static str, peer: &Caller, denied: &Denied) {
        let (is_logged, total) = {
            let mut state = self.0.lock();
            (state.record(&peer.node_id, method, Instant::now()), state.count)
        };
        let (node, from) = (&*peer.node_id, &*peer.remote_addr);
        if is_logged {
            tracing::info!(method, node, from, total, "call refused: {denied}");
        } else {
            tracing::debug!(method, node, from, total, "call refused: {denied}");
        }
    }
}

impl State {
    /// Counts the call, and returns whether to log it.
    fn record(&mut self, node_id: &Arc<str>, method: &'static str, now: Instant) -> bool {
        self.count += 1;
        if self.interval_start.is_none_or(|start| now - start >= LOG_INTERVAL) {
            self.interval_start = Some(now);
            self.logged.clear();
        }
        self.logged.len() < LINES_MAX && self.logged.insert((node_id.clone(), method))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_one_line_a_minute_for_each_method() {
        let (mut state, start) = (State::default(), Instant::now());
        for (second, node, method, is_logged) in [
            (0, "a", "Join", true),
            (1, "a", "Join", false),
            (2, "a", "Leave", true),
            (3, "b", "Join", true),
            (59, "a", "Join", false),
            (60, "a", "Join", true),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(state.record(&node.into(), method, now), is_logged, "after {second} s");
        }
    }

    #[test]
    fn the_calls_of_many_nodes_are_all_counted_and_few_are_logged() {
        let (mut state, now) = (State::default(), Instant::now());
        let lines = (0..1000).filter(|node| state.record(&node.to_string().into(), "Join", now));
        assert_eq!((lines.count(), state.count), (LINES_MAX, 1000));
    }
}
