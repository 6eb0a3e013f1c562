//! The rule for a date that may be wrong for a while.
//!
//! A machine can start with a wrong date, or get one later, until NTP corrects it. So whatever
//! deletes by date waits until the date has settled. Whatever sleeps until a stored time starts
//! again after a jump.

use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};

use crate::Clock;

/// Clocks that differ by less are both taken to be right, as for certificates. A stored time that
/// is further in the future comes from a wrong date.
pub const TOLERANCE_SECONDS: i64 = 3600;
/// How long a date must run without a jump before anything is deleted by it.
pub const SETTLE_DELAY: Duration = Duration::from_secs(10 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Whether a stored time, in Unix seconds, was written at a date that was ahead.
pub fn is_from_future(stored: i64, now: i64) -> bool {
    stored > now.saturating_add(TOLERANCE_SECONDS)
}

/// Compares a clock with the time that passes.
pub struct DateWatch {
    clock: Clock,
    /// The date at the start or after the last jump, and when it was read.
    date: SystemTime,
    read_at: Instant,
}

impl DateWatch {
    /// Starts with a date that has not settled.
    pub fn new(clock: Clock) -> DateWatch {
        DateWatch { date: clock.now(), read_at: Instant::now(), clock }
    }

    /// Whether the date has run without a jump for [`SETTLE_DELAY`].
    pub fn is_settled(&mut self) -> bool {
        !self.has_jumped() && self.elapsed() >= SETTLE_DELAY
    }

    /// Resolves within a minute of the next jump. Safe to drop.
    pub async fn jumped(&mut self) {
        while !self.has_jumped() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn has_jumped(&mut self) -> bool {
        let (expected, now) = (self.date + self.elapsed(), self.clock.now());
        let difference = now.duration_since(expected).unwrap_or_else(|behind| behind.duration());
        let has_jumped = difference.as_secs() > TOLERANCE_SECONDS.unsigned_abs();
        if has_jumped {
            (self.date, self.read_at) = (now, Instant::now());
        }
        has_jumped
    }

    fn elapsed(&self) -> Duration {
        self.clock.elapsed(self.date, self.read_at)
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// A clock that is a day ahead from minute 15 to minute 16.
    fn clock() -> Clock {
        let start = Instant::now();
        Clock::from_fn(move || {
            let is_wrong = start.elapsed().as_secs() / 60 == 15;
            UNIX_EPOCH + start.elapsed() + if is_wrong { DAY } else { Duration::ZERO }
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_date_settles_ten_minutes_after_the_start_and_after_each_jump() {
        let mut date = DateWatch::new(clock());
        let mut settled = Vec::new();
        for minute in 0..28 {
            settled.extend(date.is_settled().then_some(minute));
            sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(settled, [10, 11, 12, 13, 14, 26, 27]);
    }

    #[tokio::test(start_paused = true)]
    async fn jumps_in_both_directions_are_noticed() {
        let start = Instant::now();
        let mut date = DateWatch::new(clock());
        for minute in [15, 16] {
            date.jumped().await;
            assert_eq!(start.elapsed().as_secs() / 60, minute);
        }
    }
}
