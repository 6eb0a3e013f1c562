//! Tasks of sticky slots, which run only on the node that has their data.

use crate::{ids::NodeId, swarmkit::Task};

/// Label of a task: the ID of the only node that it may be assigned to.
pub const PINNED_LABEL: &str = "skep.pinned-to";

/// Returns the node that the task is pinned to.
pub fn pinned_node(task: &Task) -> Option<NodeId> {
    task.annotations.as_ref()?.labels.get(PINNED_LABEL)?.parse().ok()
}

/// Returns the only node that can run the task: the one that it is assigned to, or else pinned to.
pub fn required_node(task: &Task) -> Option<NodeId> {
    task.node_id.parse().ok().or_else(|| pinned_node(task))
}

/// Pins the task to a node, or to none.
pub fn pin(task: &mut Task, node: Option<NodeId>) {
    match (node, &mut task.annotations) {
        (Some(node), annotations) => {
            let labels = &mut annotations.get_or_insert_default().labels;
            labels.insert(PINNED_LABEL.to_owned(), node.to_string());
        }
        (None, Some(annotations)) => {
            annotations.labels.remove(PINNED_LABEL);
        }
        (None, None) => {}
    }
}
