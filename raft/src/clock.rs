//! Where a node's ticks come from: the [`Clock`] trait, and an implementation on tokio's timer.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep_until};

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

    /// Allows the clock not to wake the task for the next `ticks` ticks. They are still due at
    /// their usual times, so a poll for another reason returns them. Each call replaces the
    /// previous one. The default implementation ignores the hint.
    fn allow_delay(&mut self, _ticks: u32) {}
}

/// Ticks from tokio's timer. Follows tokio's paused time in tests.
#[derive(Debug, Default)]
pub struct TokioClock {
    ticker: Option<Ticker>,
    /// See [`Clock::allow_delay`].
    delayed_ticks: u32,
}

#[derive(Debug)]
struct Ticker {
    length: Duration,
    next: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Ticker {
    fn new(length: Duration) -> Ticker {
        let next = Instant::now() + length;
        Ticker { length, next, timer: Box::pin(sleep_until(next)) }
    }
}

impl Clock for TokioClock {
    fn poll_tick(&mut self, cx: &mut Context<'_>, length: Duration) -> Poll<()> {
        let ticker = match &mut self.ticker {
            Some(ticker) if ticker.length == length => ticker,
            other => other.insert(Ticker::new(length)),
        };
        let latest = ticker.next + length * self.delayed_ticks;
        if Instant::now() < ticker.next {
            if ticker.timer.deadline() != latest {
                ticker.timer.as_mut().reset(latest);
            }
            ready!(ticker.timer.as_mut().poll(cx));
        }
        // Peers must not see a burst of ticks after a stall.
        let stall = Instant::now().saturating_duration_since(latest);
        ticker.next += length + if stall < length { Duration::ZERO } else { stall };
        self.delayed_ticks = self.delayed_ticks.saturating_sub(1);
        Poll::Ready(())
    }

    fn allow_delay(&mut self, ticks: u32) {
        self.delayed_ticks = ticks;
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt as _;
    use tokio::time::sleep;

    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    fn due_ticks(clock: &mut TokioClock) -> usize {
        std::iter::from_fn(|| poll_fn(|cx| clock.poll_tick(cx, TICK)).now_or_never()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_ticks_are_batched_and_ticks_missed_in_a_stall_are_dropped() {
        let (mut clock, start) = (TokioClock::default(), Instant::now());
        clock.allow_delay(9);
        poll_fn(|cx| clock.poll_tick(cx, TICK)).await;
        assert_eq!((start.elapsed(), due_ticks(&mut clock)), (10 * TICK, 9));
        clock.allow_delay(9);
        sleep(3 * TICK).await;
        assert_eq!(due_ticks(&mut clock), 3, "a message has woken the task");
        clock.allow_delay(0);
        sleep(50 * TICK).await;
        assert_eq!(due_ticks(&mut clock), 1);
    }
}
