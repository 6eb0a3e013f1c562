//! Waits for a condition with a timeout.

use std::time::{Duration, Instant};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The delay before the next check. It grows with the time waited, because checks take CPU time
/// from other tests.
fn poll_interval(started: Instant) -> Duration {
    (started.elapsed() / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)
}

/// A condition was not met in time.
#[derive(Debug, thiserror::Error)]
#[error("{what}: not after {limit:?}; last seen: {last}")]
pub struct NotInTime {
    /// The condition.
    pub what: String,
    /// The timeout.
    pub limit: Duration,
    /// The last state.
    pub last: String,
}

/// Repeats `probe` until it succeeds. Its error describes the current state, and is used for the
/// message. Safe to drop.
pub async fn until<T, E: std::fmt::Display>(
    what: &str,
    limit: Duration,
    mut probe: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, NotInTime> {
    let started = Instant::now();
    loop {
        let last = match probe().await {
            Ok(value) => return Ok(value),
            Err(last) => last.to_string(),
        };
        if started.elapsed() >= limit {
            return Err(NotInTime { what: what.to_owned(), limit, last });
        }
        tokio::time::sleep(poll_interval(started)).await;
    }
}

/// Like [`until`], on a thread that may block.
pub fn until_blocking<T, E: std::fmt::Display>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Result<T, E>,
) -> Result<T, NotInTime> {
    let started = Instant::now();
    loop {
        let last = match probe() {
            Ok(value) => return Ok(value),
            Err(last) => last.to_string(),
        };
        if started.elapsed() >= limit {
            return Err(NotInTime { what: what.to_owned(), limit, last });
        }
        std::thread::sleep(poll_interval(started));
    }
}
