//! Where a node's ticks come from: the [`Clock`] trait, and an implementation on tokio's timer.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::{Interval, MissedTickBehavior};

/// The source of a node's ticks.
///
/// The node measures time in ticks only: election timeouts, heartbeats, request timeouts. Whoever
/// implements this trait controls the node's time. A test can skip hours, a simulation can
/// interleave many nodes, and an embedder can use its own timer wheel.
pub trait Clock: Send + 'static {
    /// Returns `Ready` once for each tick that is due. `length` is the current tick length; when it
    /// changes ([`Settings::tick`](crate::Settings::tick)), the current tick starts over. Polled
    /// from one task, also after unrelated wake-ups, which must not delay the tick.
    fn poll_tick(&mut self, cx: &mut Context<'_>, length: Duration) -> Poll<()>;
}

/// Ticks from tokio's timer. Follows tokio's paused time in tests.
#[derive(Debug, Default)]
pub struct TokioClock {
    ticker: Option<(Duration, Interval)>,
}

impl Clock for TokioClock {
    fn poll_tick(&mut self, cx: &mut Context<'_>, length: Duration) -> Poll<()> {
        let (_, ticker) = match &mut self.ticker {
            Some(present) if present.0 == length => present,
            other => other.insert((length, ticker(length))),
        };
        ticker.poll_tick(cx).map(drop)
    }
}

fn ticker(length: Duration) -> Interval {
    let mut ticker = tokio::time::interval(length);
    // Peers must not see a burst of ticks after a stall.
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker.reset();
    ticker
}
