//! Detects a reconnect storm: hundreds of nodes register, as after a change of leader. Pure.
//!
//! During a storm sessions go before assignments, and no node counts as silent: it may be waiting
//! for its turn at some manager.

use std::time::Duration;

use super::timing::time_for;

/// The sustained rate of registrations that does not count as a storm.
const NORMAL_PER_SECOND: u32 = 100;
/// The number of registrations above the normal rate that begins a storm.
const EXCESS_MAX: usize = 500;
/// A storm ends at most this long after its last registration.
const COOLDOWN: Duration = Duration::from_millis(500);

/// A leaky bucket of registrations.
#[derive(Debug, Default)]
pub(super) struct Storm {
    /// When the registrations so far would all be done at the normal rate.
    drained_at: Duration,
}

impl Storm {
    /// Counts a registration.
    pub fn count(&mut self, now: Duration) {
        let full = now + time_for(EXCESS_MAX, NORMAL_PER_SECOND) + COOLDOWN;
        self.drained_at = full.min(self.drained_at.max(now) + time_for(1, NORMAL_PER_SECOND));
    }

    /// Returns when the storm ends unless more nodes register, or `None` if there is no storm.
    pub fn end(&self, now: Duration) -> Option<Duration> {
        self.drained_at
            .checked_sub(time_for(EXCESS_MAX, NORMAL_PER_SECOND))
            .filter(|end| *end > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how much longer the storm lasts after `nodes` registrations at this rate.
    fn rest(nodes: usize, per_second: u32) -> Option<Duration> {
        let mut storm = Storm::default();
        (1..=nodes).for_each(|node| storm.count(time_for(node, per_second)));
        let now = time_for(nodes, per_second);
        storm.end(now).map(|end| end - now)
    }

    #[test]
    fn a_storm_is_many_registrations_in_a_short_time() {
        assert_eq!(rest(500, 1_000_000), None);
        assert_eq!(rest(100_000, 100), None);
        assert_eq!(rest(1_000, 1_000), Some(COOLDOWN));
        assert_eq!(rest(100_000, 200), Some(COOLDOWN));
    }
}
