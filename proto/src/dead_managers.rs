//! The cluster and node labels that control the demotion of managers that do not come back.
//! Managers and clients share these definitions.

use crate::swarmkit::{Node, NodeRole};

/// Label of the cluster: how long a manager must have been unreachable before it is demoted. A
/// duration; 0 or no label for never.
pub const DEAD_AFTER_LABEL: &str = "skep.dead-managers.after";

/// Label of a node that the leader has demoted, because it could not be reached. Says for how long.
/// It goes with the next promotion.
pub const DEMOTED_LABEL: &str = "skep.dead-managers.demoted";

/// Returns how long a node was unreachable before the leader demoted it, or `None` if the leader
/// did not demote it.
pub fn demoted_after(node: &Node) -> Option<&str> {
    let spec = node.spec.as_ref().filter(|spec| spec.desired_role() == NodeRole::Worker)?;
    spec.annotations.as_ref()?.labels.get(DEMOTED_LABEL).map(String::as_str)
}
