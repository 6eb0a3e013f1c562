//! What a demotion means for the quorum.

use skep_client::machines::own_id;
use skep_ctl_base::{connect::Connection, resolve::resolve_node};
use skep_diagnosis::quorum::margin;
use skep_proto::skep::GetRaftStatusRequest;

/// Warns if these demotions include the manager that this client talks to, or if several managers
/// remain and none of them may fail. The demotion itself reports a node that is not found, and a
/// quorum that would be lost.
pub async fn warn_about_demotion(connection: &Connection, nodes: &[String]) {
    let status = connection.status().await.unwrap_or_default();
    let mut leaving = Vec::new();
    for given in nodes {
        let node = resolve_node(connection, given).await.ok();
        if node.as_ref().is_some_and(|node| node.id == own_id(&status)) && status.managers.len() > 1
        {
            eprintln!(
                "Warning: this is the manager that skep talks to; afterwards, use another one with --address or 'skep login'"
            );
        }
        leaving.extend(node.and_then(|node| node.manager_status).map(|manager| manager.raft_id));
    }
    if leaving.is_empty() {
        return;
    }

    let request = connection.request(GetRaftStatusRequest {});
    let Ok(status) = connection.raft().get_raft_status(request).await else { return };
    let mut remaining = status.into_inner().members;
    remaining.retain(|member| !member.learner && !leaving.contains(&member.raft_id));
    let working = remaining.iter().filter(|member| member.unreachable_seconds == 0).count();
    if remaining.len() > 1 && margin(remaining.len(), working) == Some(0) {
        eprintln!(
            "Warning: {} managers remain, and none may fail afterwards; promote or add another one",
            remaining.len()
        );
    }
}
