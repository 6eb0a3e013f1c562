//! Reports on the containers that mount a Docker socket. The loop in `skep-engine` makes them.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use skep_proto::skep::SocketMount;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tracing::warn;

/// How long a report waits for a new pass. A whole diagnosis report may take only two seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the result of the last pass stays valid. On a slow machine every pass takes longer than
/// `REPORT_TIMEOUT`.
const PASS_AGE_MAX: Duration = Duration::from_secs(15);

/// Requests reports from the loop. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct SocketMounts(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The number of the last request. The loop has the only receiver.
    requested: watch::Sender<u64>,
    /// The number of the last request before the start of the last finished pass.
    answered: watch::Sender<u64>,
    mounts: Mutex<Vec<SocketMount>>,
    /// When the last pass ended, if it gave containers Skep's socket.
    switched_at: Mutex<Option<Instant>>,
}

impl SocketMounts {
    /// Requests a new pass and returns its result, which is empty without an engine. After a
    /// timeout, the known containers count as not current, unless a recent pass has switched them.
    pub async fn report(&self) -> Vec<SocketMount> {
        let Shared { requested, answered, mounts, switched_at } = &*self.0;
        if requested.is_closed() {
            return Vec::new();
        }
        requested.send_modify(|number| *number += 1);
        let (number, mut answered) = (*requested.borrow(), answered.subscribe());
        let is_fresh =
            timeout(REPORT_TIMEOUT, answered.wait_for(|last| *last >= number)).await.is_ok()
                || switched_at.lock().is_some_and(|at| at.elapsed() < PASS_AGE_MAX);
        let mut mounts = mounts.lock().clone();
        mounts.iter_mut().for_each(|mount| mount.is_current &= is_fresh);
        mounts
    }

    /// Subscribes to the number of the last request. Only the loop may call this.
    pub fn requests(&self) -> watch::Receiver<u64> {
        self.0.requested.subscribe()
    }

    /// Whether a pass has finished that started after this request.
    pub fn is_answered(&self, request: u64) -> bool {
        *self.0.answered.borrow() >= request
    }

    /// Records whether the pass that has just ended gave containers Skep's socket.
    pub fn set_switched(&self, is_switched: bool) {
        *self.0.switched_at.lock() = is_switched.then(Instant::now);
    }

    /// Stores the result of a pass, and logs new failures.
    pub fn publish(&self, request: u64, mounts: Vec<SocketMount>) {
        let mut known = self.0.mounts.lock();
        let failed = mounts.iter().filter(|mount| !mount.is_current && !mount.obstacle.is_empty());
        for mount in failed.filter(|mount| !known.contains(mount)) {
            let (container, reason) = (&mount.container_name, &mount.obstacle);
            warn!(container, reason, "cannot replace the Docker socket of a container");
        }
        *known = mounts;
        self.0.answered.send_replace(request);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_pass_counts_while_it_is_recent() {
        let reports = SocketMounts::default();
        let _loop = reports.requests();
        reports.publish(0, vec![SocketMount { is_current: true, ..Default::default() }]);
        assert!(!reports.report().await[0].is_current);
        reports.set_switched(true);
        assert!(reports.report().await[0].is_current);
        tokio::time::sleep(PASS_AGE_MAX).await;
        assert!(!reports.report().await[0].is_current);
    }
}
