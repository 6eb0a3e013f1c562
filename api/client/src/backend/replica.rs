//! Reads from this manager's own store, for requests that must be answered without a quorum.

use std::{sync::Arc, time::Duration};

use skep_proto::swarmkit::{ListClustersRequest, control_server::Control};
use tokio::time::timeout;
use tonic::Status;

use super::{Backend, FindObjects, Swarm};

/// The timeout of a leader check. A leader with a quorum answers a small read within milliseconds.
pub const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// How far the store of a manager has followed the log.
#[tonic::async_trait]
pub trait StoreVersion: Send + Sync {
    /// Returns a number that each write changes.
    fn version(&self) -> u64;
    /// Waits until the store has every acknowledged write. Fails unless a leader confirms that
    /// promptly.
    async fn catch_up(&self) -> Result<(), Status>;
}

/// The store of the manager in this process.
pub struct Replica {
    /// Reads without asking the leader, so results may be stale. It is the same `Arc` as long as
    /// the manager runs.
    pub control: Arc<dyn Control>,
    /// Finds objects that are up to date. This `Arc` stays the same too.
    pub objects: Arc<dyn FindObjects>,
    /// An error if the manager knows no leader.
    pub leader: Result<(), Status>,
}

impl Backend {
    /// Sets the function that returns the local replica while a manager runs in this process.
    #[must_use]
    pub fn with_replica(
        self,
        replica: impl Fn() -> Option<Replica> + Send + Sync + 'static,
    ) -> Backend {
        Backend { replica: Arc::new(replica), ..self }
    }

    /// The local replica, while a manager runs in this process.
    pub fn replica(&self) -> Option<Replica> {
        (self.replica)()
    }

    /// Returns a backend that reads objects from the local replica, if there is one.
    pub fn stale(&self) -> Backend {
        let replica = self.replica.clone();
        self.clone().with_leading(move || replica().map(|replica| replica.control))
    }

    /// Reads from the leader if it answers promptly. Otherwise reads from the local replica, and
    /// returns the reason too.
    pub async fn control_or_stale(&self) -> (Swarm, Option<Status>) {
        match self.check_leader().await {
            Ok(()) => (self.control(), None),
            Err(reason) => (self.stale().control(), Some(reason)),
        }
    }

    /// Fails unless the local manager has a leader that answers promptly.
    pub async fn check_leader(&self) -> Result<(), Status> {
        let Some(Replica { leader, .. }) = self.replica() else { return Ok(()) };
        leader?;
        let mut swarm = self.control();
        match timeout(LEADER_TIMEOUT, swarm.list_clusters(ListClustersRequest::default())).await {
            Ok(answer) => answer.map(drop),
            Err(_) => Err(Status::deadline_exceeded(
                "the leader did not answer in time; check that more than half of the managers are online",
            )),
        }
    }
}
