//! The rows of nodes: one for a daemon and its paired engine.

use std::collections::HashMap;

use skep_client::machines::{machine_id, present};
use skep_proto::{
    pairing::{DAEMON_LABEL, label, partner_id},
    swarmkit::Node,
};

use super::{
    rows,
    tables::{Kind, Phase, Tables},
};

/// The stored nodes that are half of a pair, by ID.
#[derive(Default)]
pub struct PairedNodes(HashMap<String, Node>);

impl PairedNodes {
    /// Returns the ID of the machine row that shows the stored node with this ID.
    pub fn row_id(&self, id: &str) -> String {
        self.0.get(id).map_or(id, |node| machine_id(node, self.partner(node))).to_owned()
    }

    fn partner(&self, node: &Node) -> Option<&Node> {
        self.0.get(partner_id(node)?)
    }
}

/// Applies a new or changed node.
pub fn set(tables: &mut Tables, node: &Node) {
    if tables.paired.0.get(&node.id).is_some_and(|known| version(known) > version(node)) {
        return;
    }
    let old = match partner_id(node) {
        Some(_) => tables.paired.0.insert(node.id.clone(), node.clone()),
        None => tables.paired.0.remove(&node.id),
    };
    update_row(tables, node.clone());
    old.iter().chain([node]).for_each(|node| update_partner(tables, node));
}

/// Applies the removal of a node.
pub fn remove(tables: &mut Tables, id: &str) {
    tables.remove(Kind::Node, id);
    if let Some(old) = tables.paired.0.remove(id) {
        update_partner(tables, &old);
    }
}

fn update_partner(tables: &mut Tables, node: &Node) {
    if let Some(partner) = tables.paired.partner(node).cloned() {
        update_row(tables, partner);
    }
}

fn update_row(tables: &mut Tables, node: Node) {
    let (id, partner) = (node.id.clone(), tables.paired.partner(&node));
    let daemon = label(&node, DAEMON_LABEL).map(str::to_owned);
    match present(node, partner) {
        Some(node) => tables.set(
            Kind::Node,
            &id,
            version(&node),
            Phase::default(),
            &rows::node(&node, daemon),
        ),
        None => tables.remove(Kind::Node, &id),
    }
}

fn version(node: &Node) -> u64 {
    rows::version(node.meta.as_ref())
}
