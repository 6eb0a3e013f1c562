//! When the loops run.

use std::time::Duration;

use skep_ca::{Clock, DateWatch};
use skep_records::Typed;
use skep_store::{Selector, Store, Watcher};
use skep_work::{Activity, Attempts, Failure};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// The interval while something is in progress.
pub const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the labels of services and nodes are read.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a new leader waits before it makes time-based decisions. By then the nodes have
/// reported to it, and its clock is correct after a reboot.
const SETTLE_DELAY: Duration = Duration::from_secs(60);

/// The pace of one loop.
pub struct Pace {
    attempts: Attempts,
    started_at: Instant,
    date: DateWatch,
}

impl Pace {
    pub fn new(clock: &Clock, activity: Activity, subject: &str) -> Pace {
        Pace {
            attempts: Attempts::new(activity, subject.to_owned()),
            started_at: Instant::now(),
            date: DateWatch::new(clock.clone()),
        }
    }

    /// Whether this leader may conclude anything from a window, a timeout or a missing report.
    pub fn is_settled(&mut self) -> bool {
        !self.date.has_just_jumped() && self.started_at.elapsed() >= SETTLE_DELAY
    }

    /// Records the result of a pass, which is the time until the next one. A change ends the wait.
    pub async fn wait(&mut self, result: Result<Duration, Status>, mut changes: Watcher) {
        match result {
            Ok(interval) => {
                self.attempts.succeeded();
                let _ = timeout(interval, changes.next()).await;
            }
            Err(status) => {
                self.attempts
                    .failed(Failure::new("maintenance failed; retrying", status.message()));
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Watches the records of one kind.
pub fn watch<T: Typed>(store: &Store) -> Watcher {
    store.watch(Selector::any([skep_records::select::<T>(&[""; 0])])).1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_window_opens_in_the_ten_minutes_after_a_jump_of_the_date() {
        let clock = Clock::shifted(Duration::ZERO);
        let mut pace = Pace::new(&clock, Activity::Reboots, "the round");
        assert!(!pace.is_settled());
        sleep(SETTLE_DELAY).await;
        assert!(pace.is_settled());

        clock.advance(Duration::from_secs(12 * 3600));
        assert!(!pace.is_settled());
        sleep(Duration::from_secs(599)).await;
        assert!(!pace.is_settled());
        sleep(Duration::from_secs(1)).await;
        assert!(pace.is_settled());
    }
}
