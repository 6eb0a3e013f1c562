//! A wall clock that ignores jumps to a date that is wrong only briefly.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::Mutex;

use super::series::Series;
use crate::Clock;

/// The largest deviation that does not count as a jump. It is small, because this clock's times are
/// used to measure outages of seconds.
const TOLERANCE: Duration = Duration::from_secs(10);
/// A new date is accepted when it has lasted as long as the previous one, within these limits. So
/// the correction of a date that was wrong since the start is accepted soon.
const ACCEPT_DELAY_MIN: Duration = Duration::from_secs(30);
const ACCEPT_DELAY_MAX: Duration = Duration::from_secs(5 * 60);
/// After this long without a reading, a jump may be old, and is accepted at once.
const READING_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
struct State {
    accepted: Series,
    /// The readings since a jump that is not accepted yet.
    doubted: Option<Series>,
}

impl State {
    fn accept(accepted: Series) -> State {
        State { accepted, doubted: None }
    }

    /// Reads the clock, and returns the new state.
    fn next(self, clock: &Clock) -> State {
        let last = self.doubted.unwrap_or(self.accepted);
        if last.last_read_at.elapsed() >= READING_TIMEOUT {
            return State::accept(Series::begin(clock));
        }
        // The date has not jumped, or it has jumped back.
        if let Some(continued) = self.accepted.continued(clock, TOLERANCE) {
            return State::accept(continued);
        }
        let doubted = self.doubted.and_then(|doubted| doubted.continued(clock, TOLERANCE));
        let doubted = doubted.unwrap_or_else(|| Series::begin(clock));
        if doubted.length >= self.accepted.length.clamp(ACCEPT_DELAY_MIN, ACCEPT_DELAY_MAX) {
            return State::accept(doubted);
        }
        State { doubted: Some(doubted), ..self }
    }
}

/// A clock that continues from the old date after a jump, until the new date has lasted for up to
/// five minutes. Clones share that decision.
#[derive(Clone)]
pub struct SteadyClock {
    clock: Clock,
    /// `None` until the first reading.
    state: Arc<Mutex<Option<State>>>,
}

impl SteadyClock {
    /// Creates a steady clock. It accepts the date of its first reading.
    pub fn new(clock: Clock) -> SteadyClock {
        SteadyClock { clock, state: Arc::default() }
    }

    /// Returns the time in Unix seconds, according to the accepted date.
    pub fn now(&self) -> i64 {
        let date = self.read().accepted.expected_date(&self.clock);
        date.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
    }

    /// Returns for how long the machine has had a date that is not accepted yet, if it has one.
    pub fn doubted_for(&self) -> Option<Duration> {
        self.read().doubted.map(|doubted| doubted.length)
    }

    fn read(&self) -> State {
        let mut state = self.state.lock();
        let next = match *state {
            Some(last) => last.next(&self.clock),
            None => State::accept(Series::begin(&self.clock)),
        };
        *state.insert(next)
    }
}
