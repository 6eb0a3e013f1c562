//! The wall clock as a value, so that tests can control it: certificate validity depends on it.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustls::time_provider::TimeProvider;
use rustls_pki_types::UnixTime;
use tokio::{sync::watch, time::Instant};

/// Maximum time until [`Clock::sleep_until`] checks the clock again, to notice a system clock that
/// was set forward.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A wall clock. Clones share the same time.
#[derive(Clone)]
pub struct Clock(Source);

#[derive(Clone)]
enum Source {
    System,
    /// System time plus an adjustable offset.
    Shifted(Arc<watch::Sender<Duration>>),
    /// Stands still until it is advanced.
    Manual(Arc<watch::Sender<SystemTime>>),
    /// Whatever the function returns.
    Function(Arc<dyn Fn() -> SystemTime + Send + Sync>),
}

impl Clock {
    /// Returns the system clock.
    pub fn system() -> Clock {
        Clock(Source::System)
    }

    /// Creates a clock that stands at `start` until [`Clock::advance`] is called.
    pub fn manual(start: SystemTime) -> Clock {
        Clock(Source::Manual(Arc::new(watch::Sender::new(start))))
    }

    /// Creates a clock that shows the system time plus `offset`, which [`Clock::advance`]
    /// increases.
    pub fn shifted(offset: Duration) -> Clock {
        Clock(Source::Shifted(Arc::new(watch::Sender::new(offset))))
    }

    /// Creates a clock that reads the time from a function. That time must run at the pace of
    /// tokio's timers, and may jump.
    pub fn from_fn(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Clock {
        Clock(Source::Function(Arc::new(now)))
    }

    /// Returns the current time.
    pub fn now(&self) -> SystemTime {
        match &self.0 {
            Source::System => SystemTime::now(),
            Source::Shifted(offset) => SystemTime::now() + *offset.borrow(),
            Source::Manual(now) => *now.borrow(),
            Source::Function(now) => now(),
        }
    }

    /// Returns the time that has passed since `instant`, at which this clock showed `then`. Jumps
    /// of the date in between do not count, but advancing a manual clock does.
    pub fn elapsed(&self, then: SystemTime, instant: Instant) -> Duration {
        match &self.0 {
            Source::Manual(now) => now.borrow().duration_since(then).unwrap_or_default(),
            _ => instant.elapsed(),
        }
    }

    /// Advances a manual or shifted clock, and wakes its sleepers. No effect on other clocks.
    pub fn advance(&self, by: Duration) {
        match &self.0 {
            Source::System | Source::Function(_) => {}
            Source::Shifted(offset) => offset.send_modify(|o| *o += by),
            Source::Manual(now) => now.send_modify(|n| *n += by),
        }
    }

    /// Waits until the clock reaches `deadline`. Cancel-safe.
    pub async fn sleep_until(&self, deadline: SystemTime) {
        loop {
            // Subscribe before checking, so that no change is missed.
            let mut moved = ClockChange::of(&self.0);
            let Ok(left) = deadline.duration_since(self.now()) else { return };
            if left.is_zero() {
                return;
            }
            match &self.0 {
                Source::Manual(_) => moved.wait().await,
                Source::System | Source::Shifted(_) | Source::Function(_) => {
                    let _ = tokio::time::timeout(left.min(RECHECK_INTERVAL), moved.wait()).await;
                }
            }
        }
    }

    /// Waits for `duration`, even if the system clock is set back meanwhile. [`Clock::advance`]
    /// shortens the wait. Cancel-safe.
    pub async fn sleep(&self, duration: Duration) {
        match &self.0 {
            Source::System | Source::Function(_) => tokio::time::sleep(duration).await,
            Source::Shifted(_) | Source::Manual(_) => self.sleep_until(self.now() + duration).await,
        }
    }
}

enum ClockChange {
    Never,
    Offset(watch::Receiver<Duration>),
    Time(watch::Receiver<SystemTime>),
}

impl ClockChange {
    fn of(source: &Source) -> ClockChange {
        match source {
            Source::System | Source::Function(_) => ClockChange::Never,
            Source::Shifted(offset) => ClockChange::Offset(offset.subscribe()),
            Source::Manual(now) => ClockChange::Time(now.subscribe()),
        }
    }

    async fn wait(&mut self) {
        let changed = match self {
            ClockChange::Never => std::future::pending().await,
            ClockChange::Offset(receiver) => receiver.changed().await,
            ClockChange::Time(receiver) => receiver.changed().await,
        };
        if changed.is_err() {
            // No one can change the clock any more. Unreachable while `self.0`, which holds the
            // sender, exists.
            std::future::pending::<()>().await;
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Clock({:?})", self.now())
    }
}

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        // rustls rejects every handshake if the time is before 1970.
        self.now().duration_since(UNIX_EPOCH).ok().map(UnixTime::since_unix_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_manual_clock_moves_only_when_advanced_and_wakes_its_sleepers() {
        let start = UNIX_EPOCH + Duration::from_secs(1_000_000);
        let clock = Clock::manual(start);
        let sleeper = tokio::spawn({
            let clock = clock.clone();
            async move { clock.sleep(Duration::from_secs(3600)).await }
        });
        tokio::task::yield_now().await;
        assert_eq!(clock.now(), start);
        assert!(!sleeper.is_finished());
        clock.advance(Duration::from_secs(1800));
        tokio::task::yield_now().await;
        assert!(!sleeper.is_finished());
        clock.advance(Duration::from_secs(1800));
        sleeper.await.unwrap();
        assert_eq!(clock.now(), start + Duration::from_secs(3600));
    }

    #[tokio::test]
    async fn a_shifted_clock_runs_ahead_and_can_be_pushed_past_a_deadline() {
        let clock = Clock::shifted(Duration::from_secs(3600));
        assert!(clock.now() > SystemTime::now() + Duration::from_secs(3000));
        let deadline = clock.now() + Duration::from_secs(86_400);
        let sleeper = tokio::spawn({
            let clock = clock.clone();
            async move { clock.sleep_until(deadline).await }
        });
        tokio::task::yield_now().await;
        clock.advance(Duration::from_secs(86_401));
        sleeper.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_sleep_is_not_prolonged_by_a_clock_that_is_set_back() {
        let start = Instant::now();
        let clock = Clock::from_fn(move || match start.elapsed() {
            Duration::ZERO => UNIX_EPOCH + Duration::from_secs(600),
            elapsed => UNIX_EPOCH + elapsed,
        });
        clock.sleep(Duration::from_secs(1)).await;
        assert_eq!(start.elapsed(), Duration::from_secs(1));
    }
}
