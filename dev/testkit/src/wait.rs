//! Waits for a condition with a timeout.

use std::time::{Duration, Instant};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The longest delay after an expensive check.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The delay before the next check. Checks take CPU time from the daemons and from other tests, so
/// it grows with the time waited. It grows further if a check takes long, as one that starts a
/// process on a busy machine does.
fn poll_interval(waited: Duration, last_check: Duration) -> Duration {
    let longest = (last_check * 10).clamp(POLL_INTERVAL_MAX, BACKOFF_MAX);
    (waited / 8).clamp(POLL_INTERVAL_MIN, longest)
}

/// A condition was not met in time.
#[derive(Debug, thiserror::Error)]
#[error("{what}: not after {limit:?}; last seen: {last}")]
pub struct NotInTime {
    /// A description of the condition that was waited for.
    pub what: String,
    /// The timeout.
    pub limit: Duration,
    /// The state that the last probe reported.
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
        let check_started = Instant::now();
        let last = match probe().await {
            Ok(value) => return Ok(value),
            Err(last) => last.to_string(),
        };
        if started.elapsed() >= limit {
            return Err(NotInTime { what: what.to_owned(), limit, last });
        }
        tokio::time::sleep(poll_interval(started.elapsed(), check_started.elapsed())).await;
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
        let check_started = Instant::now();
        let last = match probe() {
            Ok(value) => return Ok(value),
            Err(last) => last.to_string(),
        };
        if started.elapsed() >= limit {
            return Err(NotInTime { what: what.to_owned(), limit, last });
        }
        std::thread::sleep(poll_interval(started.elapsed(), check_started.elapsed()));
    }
}
