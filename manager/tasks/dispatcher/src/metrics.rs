//! The dispatcher's metrics, over all leaderships of this manager.

use std::time::Duration;

use prometheus_client::{
    metrics::{
        counter::Counter,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

/// Counters that the dispatcher keeps. Cheap to clone; clones are the same counters.
#[derive(Clone, Debug)]
pub struct DispatcherMetrics {
    /// How long tasks took from their creation until they were reported running, in seconds.
    scheduling_delay: Histogram,
    /// Messages with assignments that nodes were sent.
    pub(super) assignment_messages: Counter,
    /// The changes that those assignment messages contained.
    pub(super) assignment_changes: Counter,
    /// States of tasks that nodes reported.
    pub(super) statuses: Counter,
    /// Reported states that were written. Several states of one task may share a write.
    pub(super) statuses_written: Counter,
    /// Sessions of earlier leaders that this manager resumed.
    pub(super) resumed_sessions: Counter,
    /// Silent nodes that are not declared down, because too many fell silent together.
    pub(super) held_nodes: Gauge,
}

impl Default for DispatcherMetrics {
    fn default() -> DispatcherMetrics {
        DispatcherMetrics {
            // From 10 ms to 164 s.
            scheduling_delay: Histogram::new(exponential_buckets(0.01, 2.0, 15)),
            assignment_messages: Counter::default(),
            assignment_changes: Counter::default(),
            statuses: Counter::default(),
            statuses_written: Counter::default(),
            resumed_sessions: Counter::default(),
            held_nodes: Gauge::default(),
        }
    }
}

impl DispatcherMetrics {
    /// Records the delay of a task that was reported running for the first time.
    pub(super) fn started(&self, delay: Option<Duration>) {
        if let Some(delay) = delay {
            self.scheduling_delay.observe(delay.as_secs_f64());
        }
    }

    /// Registers the metrics, under the names in `docs/reference/metrics.md`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "swarm_dispatcher_scheduling_delay_seconds",
            "Time from a task's creation until it was reported running",
            self.scheduling_delay.clone(),
        );
        registry.register(
            "skep_dispatcher_held_nodes",
            "Silent nodes that are not declared down, because many fell silent together",
            self.held_nodes.clone(),
        );

        let counters: [(&str, &str, &Counter); 5] = [
            (
                "skep_dispatcher_resumed_sessions",
                "Sessions of earlier leaders that went on with this manager",
                &self.resumed_sessions,
            ),
            (
                "skep_dispatcher_assignment_messages",
                "Messages with assignments that nodes were sent",
                &self.assignment_messages,
            ),
            (
                "skep_dispatcher_assignment_changes",
                "Changes in messages with assignments",
                &self.assignment_changes,
            ),
            ("skep_dispatcher_statuses", "States of tasks that nodes reported", &self.statuses),
            (
                "skep_dispatcher_statuses_written",
                "States of tasks that were written",
                &self.statuses_written,
            ),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
    }
}
