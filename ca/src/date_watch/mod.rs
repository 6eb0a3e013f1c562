//! Detects jumps of the system date, to decide whether the date can be trusted.
//!
//! A machine can start with a wrong date, or get one later, until NTP corrects it. A jump is a
//! change of the date that does not match the elapsed time. The reaction depends on the work:
//!
//! - Work that deletes by date waits until the date [has settled](DateWatch::is_settled).
//! - Work that restarts by date waits while the date [has just jumped](DateWatch::has_just_jumped).
//! - Work that sleeps until a stored time starts over when the date
//!   [has jumped](DateWatch::jumped).
//! - Work that cannot wait reads a [`SteadyClock`], which ignores a jump until the new date lasts.

mod series;
mod steady_clock;

use std::time::Duration;

use tokio::time::sleep;

use self::series::Series;
pub use self::steady_clock::SteadyClock;
use crate::Clock;

/// The clock skew that is tolerated, as for certificates. A stored time that is further in the
/// future was written at a wrong date.
pub const TOLERANCE_SECONDS: i64 = 3600;
/// How long a date must run without a jump before anything is deleted by it.
pub const SETTLE_DELAY: Duration = Duration::from_secs(10 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Returns whether a stored time is so far ahead of `now` that it must have been written at a wrong
/// date. Both are Unix seconds.
pub fn is_from_future(stored: i64, now: i64) -> bool {
    stored > now.saturating_add(TOLERANCE_SECONDS)
}

/// Detects jumps of a clock by comparing it with the elapsed time.
pub struct DateWatch {
    clock: Clock,
    /// The readings since the start or the last jump.
    series: Series,
    has_ever_jumped: bool,
}

impl DateWatch {
    /// Starts watching a clock. Its date has not settled yet.
    pub fn new(clock: Clock) -> DateWatch {
        DateWatch { series: Series::begin(&clock), clock, has_ever_jumped: false }
    }

    /// Returns whether the date has run without a jump for [`SETTLE_DELAY`].
    pub fn is_settled(&mut self) -> bool {
        !self.has_jumped() && self.series.length >= SETTLE_DELAY
    }

    /// Returns whether the date has jumped, and has not settled since. The start does not count as
    /// a jump.
    pub fn has_just_jumped(&mut self) -> bool {
        !self.is_settled() && self.has_ever_jumped
    }

    /// Waits for the next jump, which is noticed within a minute. Cancel-safe.
    pub async fn jumped(&mut self) {
        while !self.has_jumped() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Reads the clock, and returns whether it has jumped since the last reading.
    fn has_jumped(&mut self) -> bool {
        let tolerance = Duration::from_secs(TOLERANCE_SECONDS.unsigned_abs());
        let continued = self.series.continued(&self.clock, tolerance);
        self.series = continued.unwrap_or_else(|| Series::begin(&self.clock));
        self.has_ever_jumped |= continued.is_none();
        continued.is_none()
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use tokio::time::Instant;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Returns a clock that is a day ahead from minute 15 to minute 16.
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
    async fn a_date_has_just_jumped_for_ten_minutes_after_a_jump_but_not_after_the_start() {
        let mut date = DateWatch::new(clock());
        for minute in 0..28 {
            assert_eq!(date.has_just_jumped(), (15..26).contains(&minute), "minute {minute}");
            sleep(Duration::from_secs(60)).await;
        }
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
