//! The swarm state of this node, and the errors for clients when it is not a manager.

use skep_proto::skep::{DaemonState, GetStatusRequest, GetStatusResponse};

use super::error::ApiError;
use crate::backend::{Backend, Swarm};

/// The text for a node without a swarm.
pub const NOT_IN_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" \
    to connect this node to swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. \
    Please run this command on a manager node or promote the current node to a manager.";
const PENDING: &str = "This node is starting, or joining a swarm. Try again in a moment.";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm \
    unlock\" to unlock it.";

/// Returns the daemon's status. It is available in every state.
pub async fn status(backend: &Backend) -> Result<GetStatusResponse, ApiError> {
    Ok(backend.daemon().get_status(GetStatusRequest {}).await?.into_inner())
}

/// Whether the node is a manager of a swarm.
pub fn is_manager(status: &GetStatusResponse) -> bool {
    status.state() == DaemonState::Active && status.role == "swarm-manager"
}

/// Returns a client for the cluster's objects if this node is a manager. Otherwise fails with the
/// stock engine's message for the node's state.
pub async fn swarm(backend: &Backend) -> Result<Swarm, ApiError> {
    if let Some(swarm) = backend.leading() {
        return Ok(swarm);
    }
    let status = status(backend).await?;
    let text = match status.state() {
        DaemonState::Active if is_manager(&status) => return Ok(backend.control()),
        DaemonState::Active => WORKER.to_owned(),
        DaemonState::Locked => LOCKED.to_owned(),
        DaemonState::Error => status.error,
        DaemonState::Pending => PENDING.to_owned(),
        DaemonState::Inactive | DaemonState::Unspecified => NOT_IN_SWARM.to_owned(),
    };
    Err(ApiError::unavailable(text))
}
