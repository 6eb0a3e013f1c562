//! The moments at which the dashboard polls. They are the same for all users, so that their calls
//! share one answer, and wake the manager only once.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::sleep;

/// Waits for the next multiple of `interval` on the system's clock.
pub async fn next_tick(interval: Duration) {
    sleep(until_tick(SystemTime::now(), interval)).await;
}

fn until_tick(now: SystemTime, interval: Duration) -> Duration {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    interval - Duration::from_nanos_u128(since_epoch.as_nanos() % interval.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_that_wait_at_different_times_meet_at_one_tick() {
        let at = |millis| UNIX_EPOCH + Duration::from_millis(millis);
        let tick = |millis| at(millis) + until_tick(at(millis), Duration::from_secs(3));

        assert_eq!([6_000, 6_001, 8_999].map(tick), [at(9_000); 3]);
    }
}
