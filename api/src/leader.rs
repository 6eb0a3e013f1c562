//! What the gateway needs from the raft group: the current leader.

use futures::future::BoxFuture;

/// The leader, as known to this manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leader {
    /// This manager leads, and has applied everything up to its election.
    Local,
    /// Another manager leads.
    Remote {
        /// `host:port` of its remote listener.
        addr: String,
        /// The node ID.
        node_id: String,
    },
    /// No leader is known, or this manager was elected and has not caught up yet.
    Unknown {
        /// The number of seconds for which this has lasted.
        for_ticks: u32,
    },
}

/// Provides the current leader.
pub trait LeaderRoute: Send + Sync + 'static {
    /// The current leader. Called for every request to a leader's method: must not block.
    fn leader(&self) -> Leader;

    /// Resolves when [`leader`](Self::leader) may have changed since this call. Safe to drop.
    fn changed(&self) -> BoxFuture<'static, ()>;
}
