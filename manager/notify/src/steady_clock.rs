//! The time of day for notifications, without the jumps of a date that is wrong for a moment.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::Mutex;
use skep_ca::Clock;
use tokio::time::Instant;

/// A smaller difference from the expected time is no jump.
const JUMP_SECONDS_MIN: u64 = 10;
/// A new date is accepted when it has lasted as long as the previous one, within these limits. So
/// the correction of a date that was wrong since the start is accepted soon.
const ACCEPT_DELAY_MIN: Duration = Duration::from_secs(30);
const ACCEPT_DELAY_MAX: Duration = Duration::from_secs(5 * 60);
/// After this long without a reading, a jump may be old, and is accepted at once.
const READING_TIMEOUT: Duration = Duration::from_secs(90);

/// The Unix seconds of a moment that was this long before `now`.
pub fn before(now: i64, time: Duration) -> i64 {
    now.saturating_sub(time.as_secs().cast_signed())
}

/// Readings of the clock without a jump between them.
#[derive(Clone, Copy)]
struct Series {
    first_at: Instant,
    last_at: Instant,
    last_seconds: i64,
}

impl Series {
    fn expected(&self, now: Instant) -> i64 {
        self.last_seconds.saturating_add((now - self.last_at).as_secs().cast_signed())
    }

    /// The series with the next reading; `None` if that is a jump.
    fn continued(self, next: Series) -> Option<Series> {
        let is_steady = self.expected(next.last_at).abs_diff(next.last_seconds) < JUMP_SECONDS_MIN;
        is_steady.then_some(Series { first_at: self.first_at, ..next })
    }
}

#[derive(Default)]
struct State {
    accepted: Option<Series>,
    /// The readings since a jump that is not accepted yet.
    doubted: Option<Series>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct SteadyClock {
    clock: Clock,
    state: Arc<Mutex<State>>,
}

impl SteadyClock {
    pub fn new(clock: Clock) -> SteadyClock {
        SteadyClock { clock, state: Arc::default() }
    }

    /// The time in Unix seconds.
    pub fn now(&self) -> i64 {
        let now = Instant::now();
        let since_epoch = self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let reading = Series {
            first_at: now,
            last_at: now,
            last_seconds: since_epoch.as_secs().cast_signed(),
        };
        let mut state = self.state.lock();
        let last = state.doubted.or(state.accepted);
        let is_watched = last.is_some_and(|last| now - last.last_at < READING_TIMEOUT);
        let accepted = state.accepted.filter(|_| is_watched).unwrap_or(reading);
        let doubted =
            state.doubted.and_then(|doubted| doubted.continued(reading)).unwrap_or(reading);
        let delay =
            (accepted.last_at - accepted.first_at).clamp(ACCEPT_DELAY_MIN, ACCEPT_DELAY_MAX);
        let (accepted, doubted) = match accepted.continued(reading) {
            Some(continued) => (continued, None),
            None if now - doubted.first_at >= delay => (doubted, None),
            None => (accepted, Some(doubted)),
        };
        *state = State { accepted: Some(accepted), doubted };
        accepted.expected(now)
    }

    /// For how long the machine has had a date that is not accepted yet.
    pub fn doubted_for(&self) -> Option<Duration> {
        self.now();
        self.state.lock().doubted.map(|doubted| doubted.first_at.elapsed())
    }
}
