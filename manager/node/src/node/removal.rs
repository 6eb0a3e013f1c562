//! Finds out whether the cluster has removed this node, or wants it as a manager again. For a
//! removal, only the CA's answer counts.

use std::sync::Arc;

use skep_agent::AgentState;
use skep_api::removed::NODE_REMOVED;
use skep_ca::{
    SecurityConfig,
    enroll::{self, EnrollError, Managers},
};
use skep_objects::node::desired_role;
use skep_proto::{
    reason::Reason,
    swarmkit::{Node, NodeRole},
};
use tokio::sync::watch;

/// Resolves when a manager refuses this node's session because it was removed, and the CA confirms
/// it.
pub(super) async fn removed_from_cluster(
    mut session: watch::Receiver<AgentState>,
    managers: &dyn Managers,
    security: &SecurityConfig,
) -> String {
    loop {
        let refused = |state: &AgentState| state.last_reason == Some(Reason::NodeRemoved);
        if session.wait_for(refused).await.is_err() {
            return std::future::pending().await;
        }
        if let Some(reason) = removal_reason(managers, security).await {
            return reason;
        }
        if session.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Resolves when a session that begins after this call shows the node as a manager. A node that was
/// demoted and promoted while it was down never gets a worker certificate.
pub(super) fn promoted_again(mut session: watch::Receiver<AgentState>) -> impl Future<Output = ()> {
    let before = session.borrow().clone();
    let is_promoted = move |state: &AgentState| {
        let is_new = state.session_id != before.session_id
            && state.node.as_ref().map(Arc::as_ptr) != before.node.as_ref().map(Arc::as_ptr);
        is_new && state.node.as_deref().is_some_and(is_manager)
    };
    async move {
        if session.wait_for(is_promoted).await.is_err() {
            std::future::pending().await
        }
    }
}

fn is_manager(node: &Node) -> bool {
    node.role() == NodeRole::Manager && desired_role(node) == NodeRole::Manager
}

/// Asks the CA, over verified TLS, whether the cluster still has this node. Returns the reason if
/// not.
///
/// Only the leader answers, and from committed state, so it does not matter whether the contacted
/// manager lags. A node whose certificate has expired gets no answer, because its connection fails.
pub(super) async fn removal_reason(
    managers: &dyn Managers,
    security: &SecurityConfig,
) -> Option<String> {
    let gone = match enroll::renew(managers, security, true).await {
        // The CA treats a removed node as an unknown one, and may ask for a token.
        Err(EnrollError::Refused(status)) => matches!(
            Reason::of(&status),
            Some(Reason::UnknownNode | Reason::NeedsJoinToken | Reason::NodeRemoved)
        ),
        Err(EnrollError::Removed(_)) => true,
        // An unused certificate is harmless: the next renewal replaces it.
        Ok(_) | Err(_) => false,
    };
    gone.then(|| format!("node {} {NODE_REMOVED}", security.identity().node_id))
}
