//! When to renew, as pure functions of the certificate's dates, the time, and a random number.

use std::time::{Duration, SystemTime};

use crate::backoff::Policy;

/// Renewals happen at a random point between these fractions of a certificate's lifetime. So the
/// nodes of a cluster do not renew at the same time, and a failed renewal can be retried.
const EARLIEST: f64 = 0.5;
const LATEST: f64 = 0.8;

/// The backoff between retries of a failed renewal.
pub(crate) const BACKOFF: Policy =
    Policy { jitter: 0.5, ..Policy::doubling(Duration::from_secs(5), Duration::from_secs(3600)) };

/// Returns the time from `now` until the next renewal; zero if it is overdue. `random` must be
/// uniform in 0..1.
pub fn until_renewal(
    not_before: SystemTime,
    not_after: SystemTime,
    now: SystemTime,
    random: f64,
) -> Duration {
    let life = not_after.duration_since(not_before).unwrap_or_default();
    let at = not_before + life.mul_f64(EARLIEST + (LATEST - EARLIEST) * random.clamp(0.0, 1.0));
    at.duration_since(now).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hours: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000 * 3600 + hours * 3600)
    }

    #[test]
    fn renewal_falls_between_half_and_four_fifths_of_the_lifetime() {
        let hours = |h: u64| Duration::from_secs(h * 3600);
        for (now, random, expected) in [
            (0, 0.0, hours(50)),
            (0, 1.0, hours(80)),
            (0, 0.5, hours(65)),
            (40, 0.0, hours(10)),
            (60, 0.0, hours(0)),
            (60, 1.0, hours(20)),
            (100, 1.0, hours(0)),
            (500, 0.5, hours(0)),
        ] {
            let wait = until_renewal(at(0), at(100), at(now), random);
            assert!(wait.abs_diff(expected) < Duration::from_secs(1), "{now} {random}: {wait:?}");
        }
        assert_eq!(until_renewal(at(2), at(1), at(3), 0.5), Duration::ZERO);
    }

    #[test]
    fn failures_back_off_from_five_seconds_to_an_hour() {
        let mut backoff = crate::backoff::Backoff::new(BACKOFF);
        let mut seconds = Vec::new();
        for _ in 0..12 {
            backoff.failed();
            assert_eq!(backoff.delay(0.0) * 2, backoff.delay(1.0));
            seconds.push(backoff.delay(1.0).as_secs());
        }
        assert_eq!(seconds, [5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600]);
    }
}
