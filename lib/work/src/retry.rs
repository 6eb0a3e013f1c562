//! When failed work is due again.

use std::time::Duration;

use tokio::time::Instant;

use crate::backoff::{Backoff, Policy};

/// The backoff of one piece of work, in the runtime's time. It has no jitter, so a simulation
/// repeats it exactly.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    backoff: Backoff,
    due_at: Instant,
}

impl Retry {
    /// Creates a retry schedule with no failures, whose first attempt is due at once.
    pub fn new(policy: Policy) -> Retry {
        Retry { backoff: Backoff::new(policy), due_at: Instant::now() }
    }

    /// Counts a failure, and postpones the next attempt by the backoff or by `delay_min`.
    pub fn failed(&mut self, delay_min: Duration) {
        self.due_at = Instant::now() + self.backoff.failed().max(delay_min);
    }

    /// Failures in a row.
    pub fn failures(&self) -> u32 {
        self.backoff.failures()
    }

    /// Returns when the next attempt is due.
    pub fn due_at(&self) -> Instant {
        self.due_at
    }
}
