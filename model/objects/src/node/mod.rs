//! Nodes: what runs on them.

pub mod clones;
pub mod constraint;
pub mod ipvs;
pub mod plugins;

use skep_proto::{
    lost_nodes::held_reason,
    pairing,
    skep::ManagerSupport,
    swarmkit::{Node, NodeDescription, NodeRole, node_spec::Availability, node_status::State},
    version::{self, TooOld},
};
use skep_store::{By, Tables};

/// Prefix of the engine version that our own nodes report; they run no engine.
const SKEP_VERSION_PREFIX: &str = "skep-";

/// The engine label of the workers of `skepd dev`.
pub const SIMULATED_LABEL: &str = "skep.simulated";

/// The port of the engines' gossip; they know no other.
pub const GOSSIP_PORT: u16 = 7946;

/// Whether the node reports that it runs Skep instead of a Docker Engine. That is false for a node
/// that has no description yet.
pub fn has_no_engine(description: Option<&NodeDescription>) -> bool {
    let engine = description.and_then(|description| description.engine.as_ref());
    engine.is_some_and(|engine| engine.engine_version.starts_with(SKEP_VERSION_PREFIX))
}

/// Returns whether the node is a worker of `skepd dev`, which has no machine.
pub fn is_simulated(node: &Node) -> bool {
    let engine = node.description.as_ref().and_then(|description| description.engine.as_ref());
    engine.is_some_and(|engine| engine.labels.contains_key(SIMULATED_LABEL))
}

/// Returns the major and minor version of the node's Docker Engine.
pub fn engine_version(node: &Node) -> Option<(u32, u32)> {
    let mut parts = node.description.as_ref()?.engine.as_ref()?.engine_version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Returns the major, minor and patch version of the node's Docker Engine, without a suffix such as
/// `+dfsg1`.
pub fn engine_release(node: &Node) -> Option<(u32, u32, u32)> {
    let (major, minor) = engine_version(node)?;
    let rest = node.description.as_ref()?.engine.as_ref()?.engine_version.split('.').nth(2)?;
    Some((major, minor, rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?))
}

/// Translates the kernel's name of an architecture into the one that images use, such as `amd64`.
pub fn architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        name => name,
    }
}

/// Whether the node is down or silent, so that its last reports say nothing.
pub fn is_lost(node: &Node) -> bool {
    held_reason(node).is_some() || is_down(node)
}

/// Whether the leader has declared the node down, so that its tasks are replaced.
pub fn is_down(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| status.state() == State::Down)
}

/// Whether the node with this ID is down or was removed.
pub fn is_down_or_removed(tables: &Tables, node_id: &str) -> bool {
    tables.get_text::<Node>(node_id).is_none_or(|node| is_down(node))
}

/// Returns whether the node's availability is `Drain`, so that it is to run no tasks.
pub fn is_drained(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| spec.availability() == Availability::Drain)
}

/// Whether this is the node of a daemon that is paired with an engine. The engine's node represents
/// the machine.
pub fn is_paired_daemon(node: &Node) -> bool {
    pairing::label(node, pairing::ENGINE_LABEL).is_some()
}

/// Whether the node, with this description, can run tasks: our own managers and paired daemons run
/// none.
pub fn runs_tasks(node: &Node, description: Option<&NodeDescription>) -> bool {
    !(has_no_engine(description) && (node.role() == NodeRole::Manager || is_paired_daemon(node)))
}

/// Whether the node is known to run a Docker Engine, and not Skep.
pub fn is_engine(node: &Node) -> bool {
    node.description.is_some() && !has_no_engine(node.description.as_ref())
}

/// Returns a manager that is known to be Docker's own.
pub fn stock_manager(tables: &Tables) -> Option<&Node> {
    let mut managers = tables.find::<Node>(By::Role(NodeRole::Manager)).map(|node| &**node);
    managers.find(|node| is_engine(node))
}

/// Returns what the managers can do, given the node ID of the leader.
pub fn manager_support(tables: &Tables, leader_id: Option<&str>) -> ManagerSupport {
    if stock_manager(tables).is_none() {
        return ManagerSupport::All;
    }
    match leader_id.map(|id| tables.get_text::<Node>(id).is_some_and(|node| is_engine(node))) {
        Some(true) => ManagerSupport::StockLeader,
        Some(false) => ManagerSupport::LeaderOnly,
        None => ManagerSupport::NoLeader,
    }
}

/// Fails if the node has last reported a release of Skep that is too old.
pub fn check_version(node: &Node) -> Result<(), TooOld> {
    skep_version(node).map_or(Ok(()), version::check)
}

pub(crate) fn skep_version(node: &Node) -> Option<&str> {
    let engine = node.description.as_ref()?.engine.as_ref()?;
    engine.engine_version.strip_prefix(SKEP_VERSION_PREFIX)
}

/// Whether the node runs this release of `skepd`, or a newer one.
pub fn is_up_to_date(node: &Node) -> bool {
    skep_version(node).and_then(version::Release::parse)
        >= version::Release::parse(version::CURRENT)
}

/// Returns the role that the operator has requested for the node.
pub fn desired_role(node: &Node) -> NodeRole {
    node.spec.as_ref().map_or(NodeRole::Worker, |spec| spec.desired_role())
}

/// Returns one node for each machine, by leaving out the daemons that are paired with an engine.
pub fn machines(tables: &Tables) -> impl Iterator<Item = &Node> {
    tables.all::<Node>().map(|node| &**node).filter(|node| !is_paired_daemon(node))
}
