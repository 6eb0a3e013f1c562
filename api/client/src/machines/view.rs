//! The node that clients see for a pair. Pure.

use std::collections::HashMap;

use skep_proto::{
    dead_managers::DEMOTED_LABEL,
    pairing::{is_pair, label, labels_mut, partner_id, remove_pair_labels},
    skep::GetStatusResponse,
    swarmkit::{Node, NodeRole},
};

/// Returns whether clients see the daemon and the engine as one node. An engine that is a manager
/// itself, as during a takeover, has its own vote in the raft group, so both are shown.
pub(super) fn is_one_node(daemon: &Node, engine: &Node) -> bool {
    is_pair(daemon, engine)
        && engine.role() == NodeRole::Worker
        && engine.spec.as_ref().is_some_and(|spec| spec.desired_role() == NodeRole::Worker)
}

/// Returns the ID under which clients see a stored node. `partner` is the node that it names as the
/// other half of its pair.
pub fn machine_id<'a>(node: &'a Node, partner: Option<&'a Node>) -> &'a str {
    &partner.filter(|engine| is_one_node(node, engine)).unwrap_or(node).id
}

/// Returns the ID under which clients see the machine of this daemon.
pub fn own_id(status: &GetStatusResponse) -> &str {
    if status.engine_node_id.is_empty() { &status.node_id } else { &status.engine_node_id }
}

/// Converts a stored node to what clients see. A paired daemon gives `None`, and its engine gets
/// the daemon's role.
pub fn present(mut node: Node, partner: Option<&Node>) -> Option<Node> {
    if machine_id(&node, partner) != node.id {
        return None;
    }
    if let Some(daemon) = partner.filter(|daemon| is_one_node(daemon, &node)) {
        node.role = daemon.role;
        node.manager_status.clone_from(&daemon.manager_status);
        node.spec.as_mut()?.desired_role = daemon.spec.as_ref()?.desired_role;
        if let Some(demoted) = label(daemon, DEMOTED_LABEL) {
            labels_mut(&mut node).insert(DEMOTED_LABEL.to_owned(), demoted.to_owned());
        }
    }
    node.spec.iter_mut().for_each(remove_pair_labels);
    Some(node)
}

/// Converts a list of stored nodes to what clients see. The list must have both nodes of each pair.
pub fn present_all(nodes: Vec<Node>) -> Vec<Node> {
    let paired = nodes.iter().filter(|node| partner_id(node).is_some());
    let paired: HashMap<String, Node> = paired.map(|n| (n.id.clone(), n.clone())).collect();
    let presented = nodes.into_iter().filter_map(|node| {
        let partner = partner_id(&node).and_then(|id| paired.get(id));
        present(node, partner)
    });
    presented.collect()
}
