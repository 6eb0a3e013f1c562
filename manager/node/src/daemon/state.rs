//! The state of a daemon, as its operator sees it.

use std::sync::Arc;

use crate::node::{Node, NodeError};

/// The states of a daemon.
///
/// ```text
///   Inactive ──init, join──▶ Pending ──▶ Active ──leave, removed──▶ Inactive
///   start with a sealed key ──▶ Locked ──unlock──▶ Active
///   Active ◀──another machine has the node's identity, or no longer──▶ Clone
///   Active ──an error that needs a person──▶ Failed
/// ```
#[derive(Clone)]
pub enum State {
    /// Not part of a cluster.
    Inactive {
        /// Why the node left the cluster, if it did.
        reason: Option<String>,
    },
    /// The node is starting, or entering a cluster.
    Pending,
    /// A node of a cluster.
    Active(Arc<Node>),
    /// Another machine has the identity of this node, which therefore does nothing in its name.
    Clone {
        /// The node. It only asks for a session.
        node: Arc<Node>,
        /// The address of the other machine.
        original: String,
    },
    /// The key on disk is encrypted, and the daemon waits for the unlock key.
    Locked,
    /// Stopped with this error.
    Failed(String),
}

impl State {
    /// Fails if this machine is a clone.
    pub(super) fn refuse_clone(&self) -> Result<(), NodeError> {
        match self {
            State::Clone { original, .. } => Err(NodeError::Clone { original: original.clone() }),
            _ => Ok(()),
        }
    }

    /// Returns the name of the state, for log lines and errors.
    pub fn name(&self) -> &'static str {
        match self {
            State::Inactive { .. } => "inactive",
            State::Pending => "pending",
            State::Active(_) => "active",
            State::Clone { .. } => "clone",
            State::Locked => "locked",
            State::Failed(_) => "error",
        }
    }
}
