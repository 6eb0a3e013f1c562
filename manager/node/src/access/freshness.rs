//! A manager accepts users only while it knows that it has missed no revocation.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::Access;

/// How long a confirmation by the leader stays valid. Asking for each call would add a round trip
/// to it.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(1);
/// How long calls and streams wait for a confirmation. An election is over by then.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time before which this manager's store has every acknowledged write.
#[derive(Default)]
pub(super) struct Freshness(Mutex<Option<Instant>>);

impl Access {
    /// Returns whether the store is known to lack at most the writes of the last second.
    pub(super) fn is_fresh(&self) -> bool {
        self.freshness.0.lock().is_some_and(|at| at.elapsed() < CONFIRMATION_LIFETIME)
    }

    /// Waits until the store has all that was written more than a second before this call.
    pub(super) async fn wait_until_fresh(&self) -> Result<(), Status> {
        let confirm = async {
            while !self.is_fresh() {
                let asked_at = Instant::now();
                if self.group.read_barrier().await.is_ok() {
                    let mut confirmed = self.freshness.0.lock();
                    *confirmed = Some(asked_at).max(*confirmed);
                    return;
                }
                sleep(RETRY_DELAY).await;
            }
        };
        timeout(CONFIRMATION_TIMEOUT, confirm).await.map_err(|_| {
            Status::unavailable(
                "this manager reaches no leader, so it cannot check that the credential is still \
                 valid; call another manager, or use root on this one",
            )
        })
    }
}
