//! The labels that follow from pairs and roles.

use skep_objects::node::{desired_role, is_engine, is_paired_daemon};
use skep_proto::{
    pairing::{
        DAEMON_LABEL, DATA_PATH_LABEL, ENGINE_LABEL, HOLDER_LABEL, IMAGES_LABEL, IS_LABEL,
        IS_NOT_LABEL, MANAGER, NO_IPVS_LABEL, OWN_PORT_LABEL, PLACEMENT_ROLE_LABEL, ROLE_LABEL,
        SOCKET_LABEL, UNLIMITED_LOGS_LABEL, WORKER, is_managers_engine, is_pair,
        is_placed_as_worker, label, labels_mut, partner_id, placement_role,
    },
    role_constraint::Form,
    swarmkit::{Node, NodeRole},
};
use skep_store::{StoreError, Tables, Tx};

/// Returns the other node of the pair that `node` belongs to.
pub fn partner<'a>(tables: &'a Tables, node: &Node) -> Option<&'a Node> {
    let other = &**tables.get_text::<Node>(partner_id(node)?)?;
    (is_pair(node, other) || is_pair(other, node)).then_some(other)
}

/// Whether the node itself is a manager, or is to become one.
pub fn is_or_becomes_manager(node: &Node) -> bool {
    node.role() == NodeRole::Manager || desired_role(node) == NodeRole::Manager
}

/// Returns the managers that do not support pairs. As leaders, they would treat a manager's engine
/// as a worker.
pub fn managers_without_pairs(tables: &Tables) -> impl Iterator<Item = &Node> {
    let nodes = tables.all::<Node>().map(|node| &**node);
    nodes.filter(|node| is_or_becomes_manager(node) && is_engine(node))
}

/// Chooses the form of role constraints that every possible leader evaluates correctly.
pub fn constraint_form(tables: &Tables) -> Form {
    let depends_on_pair = |node: &Node| {
        let is_worker = node.role() == NodeRole::Worker || desired_role(node) == NodeRole::Worker;
        is_worker && is_managers_engine(node) && !is_placed_as_worker(node)
    };
    let needs_labels = managers_without_pairs(tables).next().is_some()
        && tables.all::<Node>().any(|node| depends_on_pair(node));
    if needs_labels { Form::Label } else { Form::Role }
}

/// Gives an engine the role of its daemon, and removes the labels of a pair that has ended.
pub fn update_pair(tx: &mut Tx, id: &str) -> Result<(), StoreError> {
    let Some(stored) = tx.get_text::<Node>(id) else { return Ok(()) };
    if !has_stale_pair_labels(tx, stored) {
        return Ok(());
    }
    let mut node = Node::clone(stored);
    if partner(tx, stored).is_none() {
        for key in [
            ENGINE_LABEL,
            DAEMON_LABEL,
            SOCKET_LABEL,
            OWN_PORT_LABEL,
            IMAGES_LABEL,
            HOLDER_LABEL,
            DATA_PATH_LABEL,
            NO_IPVS_LABEL,
            UNLIMITED_LOGS_LABEL,
        ] {
            set(&mut node, key, None);
        }
    }
    if has_manager_daemon(tx, stored) {
        set(&mut node, ROLE_LABEL, Some(MANAGER));
    } else {
        set(&mut node, ROLE_LABEL, None);
        set(&mut node, PLACEMENT_ROLE_LABEL, None);
    }
    write(tx, node)
}

/// Whether [`update_pair`] would change the node.
pub fn has_stale_pair_labels(tables: &Tables, node: &Node) -> bool {
    partner_id(node).is_some() != partner(tables, node).is_some()
        || is_managers_engine(node) != has_manager_daemon(tables, node)
}

fn has_manager_daemon(tables: &Tables, node: &Node) -> bool {
    !is_paired_daemon(node)
        && partner(tables, node).is_some_and(|daemon| daemon.role() == NodeRole::Manager)
}

/// Sets or removes the labels that translated constraints name.
pub fn update_for_constraints(tx: &mut Tx, id: &str, form: Form) -> Result<(), StoreError> {
    let Some(stored) = tx.get_text::<Node>(id) else { return Ok(()) };
    let mut node = Node::clone(stored);
    let is_labelled = needs_constraint_labels(&node, form);
    set(&mut node, IS_LABEL, is_labelled.then_some(MANAGER));
    set(&mut node, IS_NOT_LABEL, is_labelled.then_some(WORKER));
    write(tx, node)
}

/// Whether [`update_for_constraints`] would change the node.
pub fn has_stale_constraint_labels(node: &Node, form: Form) -> bool {
    let is_labelled = needs_constraint_labels(node, form);
    [IS_LABEL, IS_NOT_LABEL].iter().any(|key| label(node, key).is_some() != is_labelled)
}

fn needs_constraint_labels(node: &Node, form: Form) -> bool {
    form == Form::Label && placement_role(node) == NodeRole::Manager
}

/// Sets or removes a label.
pub fn set(node: &mut Node, key: &str, value: Option<&str>) {
    match value {
        Some(value) => labels_mut(node).insert(key.to_owned(), value.to_owned()),
        None => labels_mut(node).remove(key),
    };
}

/// Writes the node if its spec has changed.
pub fn write(tx: &mut Tx, node: Node) -> Result<(), StoreError> {
    if tx.get_text::<Node>(&node.id).is_some_and(|stored| stored.spec != node.spec) {
        tx.update(node)?;
    }
    Ok(())
}
