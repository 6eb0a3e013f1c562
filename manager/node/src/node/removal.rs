//! Finds out whether the cluster has removed this node. Only the CA's answer counts.

use skep_agent::AgentState;
use skep_api::removed::{self, NODE_REMOVED};
use skep_ca::{
    SecurityConfig,
    enroll::{self, EnrollError, Managers},
};
use tokio::sync::watch;
use tonic::Code;

/// The words by which the CA refuses a request that proves nothing (SwarmKit's text).
const NEEDS_TOKEN: &str = "A valid join token is necessary to join this cluster";

/// Resolves when a manager refuses this node's session because it was removed, and the CA confirms
/// it.
pub(super) async fn removed_from_cluster(
    mut session: watch::Receiver<AgentState>,
    managers: &dyn Managers,
    security: &SecurityConfig,
) -> String {
    loop {
        let refused = |state: &AgentState| {
            state.last_error.as_ref().is_some_and(|error| error.contains(NODE_REMOVED))
        };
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

/// Asks the CA, over verified TLS, whether the cluster still has this node. Returns the reason if
/// not.
///
/// Only the leader answers, from what is committed, so it does not matter whether the manager that
/// is asked is behind. And a certificate that has expired gets no answer: its connection fails.
pub(super) async fn removal_reason(
    managers: &dyn Managers,
    security: &SecurityConfig,
) -> Option<String> {
    let gone = match enroll::renew(managers, security, true).await {
        Err(EnrollError::Refused(status)) => {
            let text = status.message();
            match status.code() {
                Code::NotFound => text.contains("not found when attempting to renew"),
                // The CA treats a removed node as an unknown one, and asks for a token.
                Code::InvalidArgument => text.contains(NEEDS_TOKEN),
                _ => removed::is_node_refusal(&status),
            }
        }
        Err(EnrollError::Removed(_)) => true,
        // An unused certificate is harmless: the next renewal replaces it.
        Ok(_) | Err(_) => false,
    };
    gone.then(|| format!("node {} {NODE_REMOVED}", security.identity().node_id))
}
