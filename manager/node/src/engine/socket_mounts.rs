//! Reports on the containers that mount a Docker socket. The loop in `skep-engine` makes them.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use skep_proto::skep::SocketMount;
use tokio::{sync::watch, time::timeout};
use tracing::warn;

/// A diagnosis report may take two seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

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
}

impl SocketMounts {
    /// The result of a new pass; empty without an engine. After a timeout, the known containers
    /// count as not current.
    pub async fn report(&self) -> Vec<SocketMount> {
        let Shared { requested, answered, mounts } = &*self.0;
        if requested.is_closed() {
            return Vec::new();
        }
        requested.send_modify(|number| *number += 1);
        let (number, mut answered) = (*requested.borrow(), answered.subscribe());
        let is_fresh =
            timeout(REPORT_TIMEOUT, answered.wait_for(|last| *last >= number)).await.is_ok();
        let mut mounts = mounts.lock().clone();
        mounts.iter_mut().for_each(|mount| mount.is_current &= is_fresh);
        mounts
    }

    /// The number of the last request. Only the loop may call this.
    pub fn requests(&self) -> watch::Receiver<u64> {
        self.0.requested.subscribe()
    }

    /// Whether a pass has finished that started after this request.
    pub fn is_answered(&self, request: u64) -> bool {
        *self.0.answered.borrow() >= request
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
