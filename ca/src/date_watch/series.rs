//! Distinguishes a jump of the date from elapsed time.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use crate::Clock;

/// Readings of a clock without a jump between them.
#[derive(Clone, Copy)]
pub struct Series {
    /// The time between the first and the last reading.
    pub length: Duration,
    last_date: SystemTime,
    pub last_read_at: Instant,
}

impl Series {
    /// Reads the clock for the first time.
    pub fn begin(clock: &Clock) -> Series {
        Series { length: Duration::ZERO, last_date: clock.now(), last_read_at: Instant::now() }
    }

    /// Reads the clock again, and returns the extended series. Returns `None` if the date is
    /// further than `tolerance` from the expected one.
    pub fn continued(self, clock: &Clock, tolerance: Duration) -> Option<Series> {
        let next = Series { length: self.length + self.elapsed(clock), ..Series::begin(clock) };
        let difference = next.last_date.duration_since(self.expected_date(clock));
        let difference = difference.unwrap_or_else(|behind| behind.duration());
        (difference <= tolerance).then_some(next)
    }

    /// Returns the date that the clock would show now without a jump.
    pub fn expected_date(&self, clock: &Clock) -> SystemTime {
        self.last_date + self.elapsed(clock)
    }

    fn elapsed(&self, clock: &Clock) -> Duration {
        clock.elapsed(self.last_date, self.last_read_at)
    }
}
