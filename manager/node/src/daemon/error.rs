//! The errors of requests to the daemon.

use crate::node::NodeError;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The daemon is part of a cluster.
    #[error(
        "this node is already part of a swarm. Use \"skep swarm leave\" to leave this swarm and join another one."
    )]
    AlreadyInSwarm,
    /// The engine is part of a cluster, and the daemon was to create another one.
    #[error(
        "the Docker Engine of this machine is already part of a swarm. Use \"skep takeover run\" on a manager, or \"skep swarm join\" on a worker. For a separate swarm, start skepd with --engine none."
    )]
    EngineInSwarm,
    /// The daemon is not part of a cluster.
    #[error(
        "this node is not part of a swarm. Use \"skep swarm init\" or \"skep swarm join\" to make it part of one."
    )]
    NotInSwarm,
    /// The key on disk is encrypted with the unlock key.
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Use \"skep swarm unlock\" to unlock it."
    )]
    Locked,
    /// Unlocking a swarm that is not locked.
    #[error("swarm is not locked")]
    NotLocked,
    /// The unlock key does not open the key on disk.
    #[error(
        "swarm could not be unlocked: invalid key provided. `skep swarm unlock-key` on another manager prints the right one."
    )]
    InvalidUnlockKey,
    /// Leaving would remove a manager from the raft group.
    #[error(
        "You are attempting to leave the swarm on a node that is participating as a manager. {detail}"
    )]
    LeaveManager {
        /// The effect on the swarm, and what to do.
        detail: String,
    },
    /// The daemon has changed its addresses, but its engine has not.
    #[error("skepd has changed its addresses. {0}")]
    EngineNotMoved(String),
    /// The request is invalid.
    #[error("{0}")]
    InvalidArgument(String),
    /// The node could not be brought up.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The daemon is stopping, or its request queue is full.
    #[error("the daemon is stopping or busy with other requests: try again")]
    Unavailable,
}

impl From<skep_input::InvalidValue> for DaemonError {
    fn from(error: skep_input::InvalidValue) -> DaemonError {
        DaemonError::InvalidArgument(error.to_string())
    }
}
