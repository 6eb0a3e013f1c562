//! Updates and removes machines.

use skep_proto::{
    dead_managers::DEMOTED_LABEL,
    pairing::keep_pair_labels,
    reason::Reason,
    swarmkit::{Node, NodeRole, NodeSpec, RemoveNodeRequest, UpdateNodeRequest, Version},
};
use tonic::Status;

use super::{StoredNodes, read::Machine};

/// Maximum number of attempts to update a node while the leader changes it concurrently.
const ATTEMPTS_MAX: usize = 10;

/// Replaces the spec of a machine. The role goes to its daemon, everything else to its engine.
pub async fn update(api: &mut impl StoredNodes, request: UpdateNodeRequest) -> Result<(), Status> {
    let Machine { node, daemon } = Machine::read(api, &request.node_id).await?;
    let mut spec = request.spec.unwrap_or_default();
    keep_pair_labels(&mut spec, &node);

    if let Some(daemon) = daemon {
        let role = std::mem::replace(&mut spec.desired_role, NodeRole::Worker.into());
        spec.annotations.get_or_insert_default().labels.remove(DEMOTED_LABEL);
        if daemon.spec.is_some_and(|spec| spec.desired_role != role) {
            if request.node_version != version(&node) {
                return Err(version_conflict());
            }
            // The role comes first, because it may be refused. The leader then changes the engine's
            // labels and version.
            modify_stored(api, &daemon.id, |stored| stored.desired_role = role).await?;
            if node.spec.is_some_and(|old| has_same_settings(&old, &spec)) {
                return Ok(());
            }
            return modify_stored(api, &node.id, |stored| stored.clone_from(&spec)).await;
        }
    }

    let node_version = request.node_version;
    api.update_stored(UpdateNodeRequest { node_id: node.id, node_version, spec: Some(spec) }).await
}

fn has_same_settings(old: &NodeSpec, new: &NodeSpec) -> bool {
    (&old.annotations, old.availability) == (&new.annotations, new.availability)
}

/// Changes the spec of one stored node, whether or not it is paired.
pub async fn modify_stored(
    api: &mut impl StoredNodes,
    id: &str,
    change: impl Fn(&mut NodeSpec),
) -> Result<(), Status> {
    for _ in 0..ATTEMPTS_MAX {
        let node = api.get_stored(id).await?;
        let mut spec = node.spec.clone().unwrap_or_default();
        change(&mut spec);
        let request =
            UpdateNodeRequest { node_version: version(&node), node_id: node.id, spec: Some(spec) };
        match api.update_stored(request).await {
            Err(status) if Reason::VersionConflict.is_in(&status) => {}
            result => return result,
        }
    }
    Err(version_conflict())
}

fn version(node: &Node) -> Option<Version> {
    node.meta.and_then(|meta| meta.version)
}

/// Removes both nodes of a machine. `given` is the name or ID that the operator typed. If it
/// identifies only the daemon, the engine's node stays: that is how a lost manager is removed from
/// a machine whose containers still run.
pub async fn remove(
    api: &mut impl StoredNodes,
    id: &str,
    given: &str,
    force: bool,
) -> Result<(), Status> {
    let Machine { node, daemon } = Machine::read(api, id).await?;
    let request = |node: &Node, force| RemoveNodeRequest { node_id: node.id.clone(), force };
    if let Some(daemon) = daemon {
        let is_hostname =
            node.description.as_ref().is_some_and(|description| description.hostname == given);
        if daemon.id.starts_with(given) && !node.id.starts_with(given) && !is_hostname {
            return api.remove_stored(request(&daemon, force)).await;
        }
        // The leader refuses to remove a manager, or a ready node without force. Neither refusal
        // may leave only one node of the pair removed.
        let is_manager = daemon.manager_status.is_some()
            && daemon.spec.as_ref().is_some_and(|spec| spec.desired_role() == NodeRole::Manager);
        if force || !node.is_ready() || is_manager {
            api.remove_stored(request(&daemon, true)).await.map_err(|status| {
                let message = status.message().replace(&daemon.id, &node.id);
                Status::with_metadata(status.code(), message, status.metadata().clone())
            })?;
        }
    }
    api.remove_stored(request(&node, force)).await
}

/// Builds the error for a stale version. Docker's clients search for its message.
fn version_conflict() -> Status {
    Reason::VersionConflict.attach(Status::unknown("update out of sequence"))
}
