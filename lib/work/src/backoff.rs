//! Exponential backoff. Pure: the caller provides random numbers.

use std::time::Duration;

/// How the delay grows: it starts at `first`, and each further failure doubles it and adds
/// `increment`, up to `max`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Policy {
    /// The delay after one failure.
    pub first: Duration,
    /// Added at each doubling.
    pub increment: Duration,
    /// The longest delay.
    pub max: Duration,
    /// The fraction of a delay that is random, from 0 to 1. It keeps nodes that failed together
    /// from retrying together.
    pub jitter: f64,
}

impl Policy {
    /// Doubles from `first` to `max`, without jitter.
    pub const fn doubling(first: Duration, max: Duration) -> Policy {
        Policy { first, increment: Duration::ZERO, max, jitter: 0.0 }
    }
}

/// Counts consecutive failures, and computes the delay before the next attempt.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backoff {
    policy: Policy,
    failures: u32,
    delay: Duration,
}

impl Backoff {
    /// A backoff without failures, whose delay is zero.
    pub const fn new(policy: Policy) -> Backoff {
        Backoff { policy, failures: 0, delay: Duration::ZERO }
    }

    /// Counts a failure. Returns the new delay, without jitter.
    pub fn failed(&mut self) -> Duration {
        let Policy { first, increment, max, .. } = self.policy;
        let doubled = self.delay.saturating_mul(2).saturating_add(increment);
        self.delay = if self.failures == 0 { first } else { doubled }.min(max);
        self.failures = self.failures.saturating_add(1);
        self.delay
    }

    /// Forgets the failures.
    pub fn reset(&mut self) {
        *self = Backoff::new(self.policy);
    }

    /// Consecutive failures.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the current delay with jitter. `random` is uniform in 0..1, and 1 gives the full
    /// delay.
    pub fn delay(&self, random: f64) -> Duration {
        let removed = (self.policy.jitter * (1.0 - random)).clamp(0.0, 1.0);
        self.delay.mul_f64(1.0 - removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_delay_doubles_up_to_the_maximum_and_starts_again_after_a_reset() {
        let mut backoff = Backoff::new(Policy::doubling(SECOND, 10 * SECOND));
        for _ in 0..2 {
            assert_eq!((backoff.failures(), backoff.delay(1.0)), (0, Duration::ZERO));
            assert_eq!([(); 6].map(|()| backoff.failed().as_secs()), [1, 2, 4, 8, 10, 10]);
            assert_eq!(backoff.failures(), 6);
            backoff.reset();
        }
    }

    #[test]
    fn jitter_shortens_the_delay_by_at_most_its_fraction() {
        for (jitter, expected) in [(0.0, [8, 8, 8]), (0.5, [4, 6, 8]), (1.0, [0, 4, 8])] {
            let policy = Policy { jitter, ..Policy::doubling(8 * SECOND, Duration::MAX) };
            let mut backoff = Backoff::new(policy);
            backoff.failed();
            assert_eq!([0.0, 0.5, 1.0].map(|random| backoff.delay(random).as_secs()), expected);
        }
    }
}
