//! The simulated network: latency, loss and partitions.

use std::collections::BTreeSet;

use rand::RngExt;
use rand::rngs::StdRng;

use super::scenario::FaultMix;

/// Normal latency in milliseconds.
const LATENCY_MS: std::ops::Range<u64> = 1..8;
/// Latency to or from a slow place.
const SLOW_MS: std::ops::Range<u64> = 50..400;
/// Extra delay of a message that later ones overtake.
const DELAY_MS: std::ops::Range<u64> = 20..500;

/// Which places can reach each other.
#[derive(Debug, Default)]
pub struct Network {
    blocked: BTreeSet<(usize, usize)>,
    blocked_until_ms: u64,
    /// Minimum latency of every message, for distant members.
    way_ms: u64,
}

impl Network {
    /// Creates a network without partitions, with this minimum latency.
    pub fn new(way_ms: u64) -> Self {
        Self { way_ms, ..Self::default() }
    }

    /// Returns the minimum latency that was passed to [`new`](Self::new).
    pub fn way_ms(&self) -> u64 {
        self.way_ms
    }

    /// Blocks these one-way connections until `until_ms`. Replaces earlier blocks.
    pub fn cut(&mut self, blocked: BTreeSet<(usize, usize)>, until_ms: u64) {
        self.blocked = blocked;
        self.blocked_until_ms = until_ms;
    }

    /// Returns whether a message would be delivered.
    pub fn open(&self, from: usize, to: usize, now_ms: u64) -> bool {
        now_ms >= self.blocked_until_ms || !self.blocked.contains(&(from, to))
    }
}

/// Draws the latency of each delivered copy of a message. The result is empty if the message is
/// lost.
pub fn arrivals(rng: &mut StdRng, faults: Option<&FaultMix>, slow: bool) -> Vec<u64> {
    let mut way = |faults: &FaultMix| {
        let mut way = rng.random_range(LATENCY_MS);
        if slow {
            way += rng.random_range(SLOW_MS);
        }
        if rng.random_range(0..1000) < faults.delay {
            way += rng.random_range(DELAY_MS);
        }
        way
    };
    let Some(faults) = faults else { return vec![way(&FaultMix::default())] };
    let first = way(faults);
    let second = way(faults);
    if rng.random_range(0..1000) < faults.loss {
        Vec::new()
    } else if rng.random_range(0..1000) < faults.duplication {
        vec![first, second]
    } else {
        vec![first]
    }
}
