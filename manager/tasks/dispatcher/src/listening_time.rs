//! The time in which the leader could receive heartbeats. Pure.
//!
//! A leader that is overloaded or suspended does not read the heartbeats in its sockets. That must
//! not count against its nodes, so their deadlines use a separate clock, which stops while the
//! leader stalls.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use super::timing::{CALL_TIMEOUT, SWEEP_INTERVAL};

/// A sweep that is delayed by more than this means that the whole process stalled.
const STALL_THRESHOLD: Duration = SWEEP_INTERVAL;
/// A stall is forgotten after ten times its duration without another one.
const RECOVERY_FACTOR: u32 = 10;

/// The clock. It is read by all calls, and advanced by the sweep.
#[derive(Debug, Default)]
pub struct ListeningTime {
    ms: AtomicU64,
}

impl ListeningTime {
    /// Returns the listening time so far.
    pub fn now(&self) -> Duration {
        Duration::from_millis(self.ms.load(Ordering::Relaxed))
    }

    fn advance(&self, by: Duration) {
        let by = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.ms.fetch_add(by, Ordering::Relaxed);
    }
}

/// Whether the leader stalled since the previous sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepTiming {
    /// The leader was running, and could receive heartbeats.
    OnTime,
    /// The leader stalled, so no node expires in this sweep.
    Stalled,
    /// The leader stalled for so long that the calls of its nodes timed out, and they have to
    /// register again.
    LostSessions,
}

/// Detects stalls of the leader by the delay of its sweeps.
#[derive(Debug, Default)]
pub struct StallDetector {
    recent: Duration,
}

impl StallDetector {
    /// Counts the time since the last sweep: `steady` by the monotonic clock, `wall` by the system
    /// clock, which also advances while the machine is suspended.
    pub fn sweep(&mut self, time: &ListeningTime, steady: Duration, wall: Duration) -> SweepTiming {
        let delay = steady.max(wall).saturating_sub(SWEEP_INTERVAL);
        if delay <= STALL_THRESHOLD {
            time.advance(steady);
            self.recent = self.recent.saturating_sub(steady / RECOVERY_FACTOR);
            return SweepTiming::OnTime;
        }
        self.recent += delay;
        if self.recent < CALL_TIMEOUT {
            return SweepTiming::Stalled;
        }
        self.recent = Duration::ZERO;
        SweepTiming::LostSessions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_in_which_the_leader_stalled_does_not_count() {
        let ms = Duration::from_millis;
        let (time, mut stalls) = (ListeningTime::default(), StallDetector::default());
        let mut sweep = |steady, wall| (stalls.sweep(&time, ms(steady), ms(wall)), time.now());
        assert_eq!(sweep(250, 250), (SweepTiming::OnTime, ms(250)));
        assert_eq!(sweep(400, 400), (SweepTiming::OnTime, ms(650)));
        assert_eq!(sweep(3_000, 3_000), (SweepTiming::Stalled, ms(650)), "a stall");
        assert_eq!(sweep(250, 250), (SweepTiming::OnTime, ms(900)));
        assert_eq!(
            sweep(2_500, 2_500),
            (SweepTiming::LostSessions, ms(900)),
            "one more soon after"
        );
        assert_eq!(
            sweep(250, 3_600_000),
            (SweepTiming::LostSessions, ms(900)),
            "suspended for an hour"
        );
        for _ in 0..200 {
            assert_eq!(sweep(250, 250).0, SweepTiming::OnTime);
        }
        assert_eq!(sweep(3_000, 3_000).0, SweepTiming::Stalled, "the earlier ones are forgotten");
    }
}
