//! Nodes: what runs on them.

use skep_proto::{
    pairing,
    swarmkit::{Node, NodeDescription, NodeRole},
};

/// Prefix of the engine version that our own nodes report; they run no engine.
const OURS: &str = "skep-";

/// The port of the engines' gossip; they know no other.
pub const GOSSIP_PORT: u16 = 7946;

/// Whether the node runs Skep instead of a Docker Engine.
pub fn is_ours(description: Option<&NodeDescription>) -> bool {
    let engine = description.and_then(|description| description.engine.as_ref());
    engine.is_some_and(|engine| engine.engine_version.starts_with(OURS))
}

/// Whether this is the node of a daemon that is paired with an engine, whose node stands for the machine.
pub fn is_paired_daemon(node: &Node) -> bool {
    pairing::label(node, pairing::ENGINE_LABEL).is_some()
}

/// Whether the node, with this description, can run tasks: our own managers and paired daemons run none.
pub fn runs_tasks(node: &Node, description: Option<&NodeDescription>) -> bool {
    !(is_ours(description) && (node.role() == NodeRole::Manager || is_paired_daemon(node)))
}
