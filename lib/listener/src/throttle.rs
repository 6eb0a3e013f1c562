//! Limits failed attempts for each source address.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// Sources that are remembered. Further ones share one limit.
const SOURCES_MAX: usize = 10_000;

/// Allows each source a burst of failures, and then one in each interval. Clients without an
/// address are one source.
#[derive(Debug)]
pub struct Throttle {
    burst: u32,
    interval: Duration,
    /// For each source, the time at which it may again make a full burst of attempts.
    recovered_at: Mutex<HashMap<Option<IpAddr>, Instant>>,
}

impl Throttle {
    /// `burst` is at least 1.
    pub fn new(burst: u32, interval: Duration) -> Throttle {
        Throttle { burst, interval, recovered_at: Mutex::default() }
    }

    /// Whether the source must wait before its next attempt.
    pub fn is_throttled(&self, source: Option<IpAddr>, now: Instant) -> bool {
        let sources = self.lock();
        let recovered_at = sources.get(&key(&sources, source));
        recovered_at
            .is_some_and(|at| at.saturating_duration_since(now) > self.interval * (self.burst - 1))
    }

    /// Counts a failure.
    pub fn count(&self, source: Option<IpAddr>, now: Instant) {
        let mut sources = self.lock();
        if sources.len() >= SOURCES_MAX {
            sources.retain(|_, recovered_at| *recovered_at > now);
        }
        let key = key(&sources, source);
        let recovered_at = sources.entry(key).or_insert(now);
        *recovered_at =
            (now.max(*recovered_at) + self.interval).min(now + self.interval * self.burst);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Option<IpAddr>, Instant>> {
        self.recovered_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the key under which a source's attempts are counted. IPv6 addresses are grouped by /64,
/// because one machine usually has a whole one. When the table is full, new sources share the key
/// `None`.
fn key(known: &HashMap<Option<IpAddr>, Instant>, source: Option<IpAddr>) -> Option<IpAddr> {
    let key = source.map(|addr| match addr.to_canonical() {
        IpAddr::V6(addr) => Ipv6Addr::from_bits(addr.to_bits() >> 64 << 64).into(),
        addr => addr,
    });
    key.filter(|_| known.len() < SOURCES_MAX || known.contains_key(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_waits_after_its_burst_and_others_do_not() {
        let (throttle, now) = (Throttle::new(3, Duration::from_secs(1)), Instant::now());
        let addr = |text: &str| text.parse().ok();
        for _ in 0..3 {
            assert!(!throttle.is_throttled(addr("2001:db8::1"), now));
            throttle.count(addr("2001:db8::1"), now);
        }
        assert!(throttle.is_throttled(addr("2001:db8::2"), now));
        assert!(!throttle.is_throttled(addr("2001:db8:1::1"), now));
        assert!(!throttle.is_throttled(addr("2001:db8::1"), now + Duration::from_secs(1)));
    }

    #[test]
    fn its_memory_is_bounded() {
        let (throttle, now) = (Throttle::new(1, Duration::from_secs(1)), Instant::now());
        let addr = |number: usize| Some(IpAddr::from((number as u32).to_be_bytes()));
        (0..SOURCES_MAX + 10).for_each(|number| throttle.count(addr(number), now));
        assert_eq!(throttle.lock().len(), SOURCES_MAX + 1);
        assert!(throttle.is_throttled(addr(SOURCES_MAX + 20), now));
    }
}
