//! How many replicas a load needs. These are the rules of Kubernetes' horizontal pod autoscaler.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// A load that is this close to the target changes nothing.
const TOLERANCE: f64 = 0.1;
/// One step adds this many tasks or doubles them, whichever is more.
const GROWTH_MIN: u64 = 4;

/// Returns the replicas needed for a total `load`, which is in units of one task's target load. The
/// load was measured on all but `unmeasured` of the `current` tasks. Unmeasured tasks count as idle
/// if the service would grow, and as on target if it would shrink.
pub fn needed(current: u64, unmeasured: u64, load: f64) -> u64 {
    let is_growing = load > current.saturating_sub(unmeasured) as f64;
    let load = if is_growing { load } else { load + unmeasured as f64 };
    let ratio = load / current as f64;
    if (ratio - 1.0).abs() <= TOLERANCE || is_growing != (ratio > 1.0) {
        current
    } else {
        load.ceil() as u64
    }
}

/// The recent results of [`needed`] for one service.
pub struct Stabilizer(VecDeque<(Instant, u64)>);

impl Stabilizer {
    /// Creates a stabilizer. Earlier results are unknown, so the `current` replicas stay for one
    /// window.
    pub fn new(now: Instant, current: u64) -> Stabilizer {
        Stabilizer([(now, current)].into())
    }

    /// Returns the next number of replicas. Scales up at once, but scales down only if no result
    /// within `window` was higher.
    pub fn next(&mut self, now: Instant, window: Duration, current: u64, needed: u64) -> u64 {
        let needed = needed.min(current.saturating_add(current.max(GROWTH_MIN)));
        self.0.retain(|(time, _)| now - *time < window);
        self.0.push_back((now, needed));
        let highest = self.0.iter().map(|(_, count)| *count).max().unwrap_or(needed);
        needed.max(highest.min(current))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_follows_the_load_outside_of_the_tolerance() {
        for (current, unmeasured, load, expected) in [
            (10, 0, 10.9, 10),
            (10, 0, 9.1, 10),
            (10, 0, 11.5, 12),
            (10, 0, 4.2, 5),
            (10, 0, 0.0, 0),
            // The two measured tasks are overloaded, but the others may be idle.
            (10, 8, 6.0, 10),
            (4, 1, 9.0, 9),
            // The measured tasks are idle, but the others may be busy.
            (10, 8, 0.0, 8),
            (1, 0, f64::MAX, u64::MAX),
        ] {
            assert_eq!(
                needed(current, unmeasured, load),
                expected,
                "{load} on {current} - {unmeasured}"
            );
        }
    }

    #[test]
    fn growth_is_limited_and_shrinking_waits_for_the_window() {
        let (start, window) = (Instant::now(), Duration::from_secs(60));
        let (mut stabilizer, mut current) = (Stabilizer::new(start, 2), 2);
        let counts =
            [1, 1, 30, 30, 30, 9, 3, 3, 3, 3].into_iter().zip(1..).map(|(needed, step)| {
                current = stabilizer.next(
                    start + Duration::from_secs(15 * step),
                    window,
                    current,
                    needed,
                );
                current
            });
        assert_eq!(Vec::from_iter(counts), [2, 2, 6, 12, 24, 24, 24, 24, 9, 3]);
    }
}
