//! Gets and lists machines.

use std::collections::{BTreeSet, HashMap};

use skep_proto::{
    pairing::partner_id,
    swarmkit::{Node, list_nodes_request::Filters},
};
use tonic::{Code, Status};

use super::{
    StoredNodes,
    view::{is_one_node, present, present_all},
};

/// Up to this many partners that a filter has excluded are requested by ID. For more, all nodes are
/// listed.
const PARTNER_IDS_MAX: usize = 32;

/// The stored nodes of a machine.
pub(super) struct Machine {
    /// The node whose ID clients see.
    pub node: Node,
    /// The node of its daemon, if the two are shown as one.
    pub daemon: Option<Node>,
}

impl Machine {
    /// Reads the machine that has a node with this ID.
    pub async fn read(api: &mut impl StoredNodes, id: &str) -> Result<Machine, Status> {
        let node = api.get_stored(id).await?;
        let Some(partner) = partner_id(&node) else { return Ok(Machine { node, daemon: None }) };
        match api.get_stored(partner).await {
            Ok(other) if is_one_node(&other, &node) => Ok(Machine { node, daemon: Some(other) }),
            Ok(other) if is_one_node(&node, &other) => {
                Ok(Machine { node: other, daemon: Some(node) })
            }
            Err(status) if status.code() != Code::NotFound => Err(status),
            _ => Ok(Machine { node, daemon: None }),
        }
    }
}

/// Returns the machine that has a node with this ID.
pub async fn get(api: &mut impl StoredNodes, id: &str) -> Result<Option<Node>, Status> {
    let Machine { node, daemon } = Machine::read(api, id).await?;
    Ok(present(node, daemon.as_ref()))
}

/// Lists the machines that pass the filters. A filter by ID or name matches either node of a pair;
/// a filter by label matches only the engine's node.
pub async fn list(api: &mut impl StoredNodes, mut filters: Filters) -> Result<Vec<Node>, Status> {
    let roles = std::mem::take(&mut filters.roles);
    let by_labels = !(filters.labels.is_empty() && filters.node_labels.is_empty());
    // Let the manager filter by role only if there are no other filters. Otherwise one node of a
    // pair could have the role, while only the other passes the remaining filters.
    if filters == Filters::default() {
        filters.roles.clone_from(&roles);
    }
    let nodes = api.list_stored(filters).await?;
    let partners = missing_partners(api, &nodes).await?;
    let (mut complete, mut machines) = (Vec::new(), Vec::new());
    for node in nodes {
        match partner_id(&node).and_then(|id| partners.get(id)) {
            None => complete.push(node),
            Some(engine) if is_one_node(&node, engine) && !by_labels => {
                machines.extend(present(engine.clone(), Some(&node)));
            }
            partner => machines.extend(present(node, partner)),
        }
    }
    machines.extend(present_all(complete));
    machines.retain(|node| roles.is_empty() || roles.contains(&node.role));
    Ok(machines)
}

/// Fetches the partners of these nodes that are not in the list themselves.
async fn missing_partners(
    api: &mut impl StoredNodes,
    nodes: &[Node],
) -> Result<HashMap<String, Node>, Status> {
    let mut missing: BTreeSet<&str> = nodes.iter().filter_map(partner_id).collect();
    for node in nodes {
        missing.remove(node.id.as_str());
    }
    let id_prefixes = match missing.len() {
        0 => return Ok(HashMap::new()),
        1..=PARTNER_IDS_MAX => missing.iter().map(|&id| id.to_owned()).collect(),
        _ => Vec::new(),
    };
    let mut found = api.list_stored(Filters { id_prefixes, ..Filters::default() }).await?;
    found.retain(|node| missing.contains(node.id.as_str()));
    Ok(found.into_iter().map(|node| (node.id.clone(), node)).collect())
}
