//! When the loops run.

use std::time::Duration;

use skep_resources::Typed;
use skep_store::{Selector, Store, Watcher};
use skep_work::{Activity, Attempts, Failure};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// The interval while something is in progress.
pub const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the labels of services and nodes are read.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a new leader waits before it judges by the time. By then the nodes have reported to it,
/// and its date is right after a reboot.
const SETTLE_DELAY: Duration = Duration::from_secs(60);

/// The pace of one loop.
pub struct Pace {
    attempts: Attempts,
    started_at: Instant,
}

impl Pace {
    pub fn new(activity: Activity, subject: &str) -> Pace {
        Pace { attempts: Attempts::new(activity, subject.to_owned()), started_at: Instant::now() }
    }

    /// Whether this leader may conclude anything from a timeout, or from a missing report.
    pub fn is_settled(&self) -> bool {
        self.started_at.elapsed() >= SETTLE_DELAY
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
    store.watch(Selector::any([skep_resources::select::<T>(&[""; 0])])).1
}
