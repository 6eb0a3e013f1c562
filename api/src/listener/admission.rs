//! Admission control: nodes connect no faster than they are served.
//!
//! When a manager is lost, all its workers reconnect, and each times out after 5 s. If all were
//! served at once, all would time out and retry. So only a few hundred connections at a time hold a
//! permit (a "place"), from their handshake to their first response. Workers that are still
//! connected are told to reconnect ("dismissed") only while enough permits are free.

use std::{pin::pin, time::Duration};

use tokio::{
    sync::{Notify, Semaphore, SemaphorePermit},
    time::{sleep, timeout},
};

/// Maximum concurrent handshakes, counted from the peer's first message, so that idle connections
/// do not count. A worker keeps its permit until its first call is answered. That takes a
/// millisecond of CPU; more at a time would only delay all of them.
pub const HANDSHAKES_MAX: usize = 256;
/// Extra permits for peers that claim to be managers, because no worker gets an answer without the
/// managers' connections. The claim is not verified: a false one gains only such a permit.
const MANAGER_HANDSHAKES_MAX: usize = 64;
/// How long a connection waits for a permit. After that, its worker would time out before the
/// response.
pub(super) const PLACE_WAIT_MAX: Duration = Duration::from_secs(4);

/// How many workers are told to reconnect in each [`DISMISSAL_INTERVAL`]: a thousand a second.
const DISMISSALS_AT_ONCE: usize = 50;
const DISMISSAL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest that a worker's dismissal is delayed. A new leader waits 30 s for the worker, and
/// more in a large swarm.
const DISMISSAL_WAIT_MAX: Duration = Duration::from_secs(20);

/// A permit for one handshake and its first response. Dropping it frees the permit.
pub(super) struct Place<'a> {
    permit: Option<SemaphorePermit<'a>>,
    freed: &'a Notify,
}

impl Drop for Place<'_> {
    /// Wakes the newest waiting connection. In order of arrival, each would be served just before
    /// it times out.
    fn drop(&mut self) {
        drop(self.permit.take());
        self.freed.notify_last();
    }
}

/// The handshake permits of a listener, and the rate limit for dismissing workers.
pub(super) struct Admission {
    places: Semaphore,
    manager_places: Semaphore,
    freed: Notify,
    dismissals: Semaphore,
}

impl Admission {
    pub fn new() -> Admission {
        Admission {
            places: Semaphore::new(HANDSHAKES_MAX),
            manager_places: Semaphore::new(MANAGER_HANDSHAKES_MAX),
            freed: Notify::new(),
            dismissals: Semaphore::new(DISMISSALS_AT_ONCE),
        }
    }

    /// Waits for a handshake permit. Returns `None` after [`PLACE_WAIT_MAX`]. Safe to drop.
    pub async fn place(&self, claims_manager: bool) -> Option<Place<'_>> {
        let waiting = async {
            loop {
                let mut freed = pin!(self.freed.notified());
                freed.as_mut().enable();
                let reserved = claims_manager.then(|| self.manager_places.try_acquire().ok());
                let permit = reserved.flatten().or_else(|| self.places.try_acquire().ok());
                if permit.is_some() {
                    return Place { permit, freed: &self.freed };
                }
                freed.await;
            }
        };
        timeout(PLACE_WAIT_MAX, waiting).await.ok()
    }

    /// Resolves when one more worker may be told to reconnect. The worker may choose another
    /// manager, but the local permits are a good measure, because all managers wait for the same
    /// leader. Safe to drop.
    pub async fn dismissal(&self) {
        let turn = async {
            let _turn = self.dismissals.acquire().await;
            sleep(DISMISSAL_INTERVAL).await;
            while self.places.available_permits() < HANDSHAKES_MAX / 2 {
                sleep(DISMISSAL_INTERVAL).await;
            }
        };
        // After the timeout the worker is dismissed anyway.
        let _ = timeout(DISMISSAL_WAIT_MAX, turn).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::Instant;

    use super::*;

    async fn take(admission: &Admission, count: usize, claims_manager: bool) -> Vec<Place<'_>> {
        let places = join_all((0..count).map(|_| admission.place(claims_manager))).await;
        places.into_iter().flatten().collect()
    }

    async fn time_of(future: impl Future) -> Duration {
        let start = Instant::now();
        future.await;
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn managers_do_not_wait_behind_workers() {
        let admission = Admission::new();
        let workers = take(&admission, 2 * HANDSHAKES_MAX, false).await;
        assert_eq!(workers.len(), HANDSHAKES_MAX);
        assert_eq!(time_of(admission.place(false)).await, PLACE_WAIT_MAX);
        assert_eq!(time_of(admission.place(true)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_free_place_goes_to_the_newest_connection() {
        let admission = Admission::new();
        let mut places = take(&admission, HANDSHAKES_MAX, false).await;
        let free_one = async { drop(places.pop()) };
        let (old, new, ()) =
            tokio::join!(biased; admission.place(false), admission.place(false), free_one);
        assert_eq!((old.is_some(), new.is_some()), (false, true));
    }

    #[tokio::test(start_paused = true)]
    async fn managers_also_use_the_places_of_workers() {
        let admission = Admission::new();
        let managers = take(&admission, 2 * HANDSHAKES_MAX, true).await;
        assert_eq!(managers.len(), MANAGER_HANDSHAKES_MAX + HANDSHAKES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn dismissals_are_rate_limited_and_wait_for_free_permits() {
        let admission = Admission::new();
        let all = join_all((0..3_000).map(|_| admission.dismissal()));
        assert_eq!(time_of(all).await, Duration::from_secs(3));

        let mut places = take(&admission, HANDSHAKES_MAX, false).await;
        assert_eq!(time_of(admission.dismissal()).await, DISMISSAL_WAIT_MAX);
        places.truncate(HANDSHAKES_MAX / 2);
        assert_eq!(time_of(admission.dismissal()).await, DISMISSAL_INTERVAL);
    }
}
