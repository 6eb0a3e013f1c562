//! Node labels that pair a `skepd` with the Docker Engine of its machine. Managers and clients use
//! the same rules.
//!
//! Both programs have a node and a certificate of their own. Only managers can write labels, so a
//! node cannot forge them, and stock and older managers preserve them.

use std::{collections::BTreeMap, path::Path};

use crate::swarmkit::{Mount, Node, NodeRole, NodeSpec, TaskSpec, mount::Type};

/// Prefix of the labels that the leader maintains. Clients neither show nor change them.
pub const PREFIX: &str = "skep.pair.";
/// On the daemon's node: the ID of the engine's node.
pub const ENGINE_LABEL: &str = "skep.pair.engine";
/// On the engine's node: the ID of the daemon's node.
pub const DAEMON_LABEL: &str = "skep.pair.daemon";
/// On the engine's node: the path of the daemon's socket for Docker's API.
pub const SOCKET_LABEL: &str = "skep.pair.socket";
/// On the node of an engine that its daemon made join: as a manager, it would listen on another
/// port than the daemon.
pub const OWN_PORT_LABEL: &str = "skep.pair.own-port";
/// On the engine's node: its daemon serves the swarm's images.
pub const IMAGES_LABEL: &str = "skep.pair.images";
/// On the engine's node: the engine keeps the logs of containers without any limit.
pub const UNLIMITED_LOGS_LABEL: &str = "skep.pair.unlimited-logs";
/// On the engine's node: its address for overlay traffic, if that is public or not advertised.
pub const DATA_PATH_LABEL: &str = "skep.pair.data-path";
/// On the engine's node: the folder in which its daemon keeps the holder's program.
pub const HOLDER_LABEL: &str = "skep.pair.holder";
/// On the engine's node: the engine cannot use IPVS.
pub const NO_IPVS_LABEL: &str = "skep.pair.no-ipvs";
/// On the engine's node: `manager` while the daemon has that role.
pub const ROLE_LABEL: &str = "skep.pair.role";
/// `manager` on every manager, while role constraints are stored as label constraints.
pub const IS_LABEL: &str = "skep.pair.is";
/// `worker` on the nodes that have [`IS_LABEL`].
pub const IS_NOT_LABEL: &str = "skep.pair.is-not";

/// `worker` on a paired manager that counts as a worker in constraints. The leader sets it if
/// pairing would otherwise exclude a service from the machine; the operator removes it.
pub const PLACEMENT_ROLE_LABEL: &str = "skep.placement-role";

/// The manager role in labels and constraints.
pub const MANAGER: &str = "manager";
/// The worker role in labels and constraints.
pub const WORKER: &str = "worker";

/// Returns the value of a node's label.
pub fn label<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.spec.as_ref()?.annotations.as_ref()?.labels.get(key).map(String::as_str)
}

/// Returns the labels of a node for modification.
pub fn labels_mut(node: &mut Node) -> &mut BTreeMap<String, String> {
    &mut node.spec.get_or_insert_default().annotations.get_or_insert_default().labels
}

/// Returns the labels of a node that the leader maintains.
pub fn pair_labels(node: &Node) -> impl Iterator<Item = (&String, &String)> {
    let annotations = node.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.into_iter().flat_map(|a| &a.labels).filter(|(key, _)| key.starts_with(PREFIX))
}

/// Removes the labels that the leader maintains.
pub fn remove_pair_labels(spec: &mut NodeSpec) {
    if let Some(annotations) = &mut spec.annotations {
        annotations.labels.retain(|key, _| !key.starts_with(PREFIX));
    }
}

/// Gives a client's spec exactly the pair labels of the stored node.
pub fn keep_pair_labels(spec: &mut NodeSpec, stored: &Node) {
    remove_pair_labels(spec);
    for (key, value) in pair_labels(stored) {
        spec.annotations.get_or_insert_default().labels.insert(key.clone(), value.clone());
    }
}

/// Returns the ID of the node that this one names as the other half of its pair.
pub fn partner_id(node: &Node) -> Option<&str> {
    label(node, DAEMON_LABEL).or_else(|| label(node, ENGINE_LABEL))
}

/// Returns whether the daemon's node and the engine's node name each other in their pairing labels.
pub fn is_pair(daemon: &Node, engine: &Node) -> bool {
    label(daemon, ENGINE_LABEL) == Some(&engine.id)
        && label(engine, DAEMON_LABEL) == Some(&daemon.id)
}

/// Whether this is the engine's node of a machine whose daemon is a manager.
pub fn is_managers_engine(node: &Node) -> bool {
    label(node, ROLE_LABEL) == Some(MANAGER)
}

/// Whether the node's machine has the swarm's state with all its secrets: the node or its daemon is
/// a manager.
pub fn has_managers_state(node: &Node) -> bool {
    node.role() == NodeRole::Manager || is_managers_engine(node)
}

/// Whether this is a manager's engine that counts as a worker in constraints.
pub fn is_placed_as_worker(node: &Node) -> bool {
    is_managers_engine(node) && label(node, PLACEMENT_ROLE_LABEL) == Some(WORKER)
}

/// Returns the value that `node.role` has for this node in constraints.
pub fn placement_role(node: &Node) -> NodeRole {
    if is_managers_engine(node) && !is_placed_as_worker(node) {
        NodeRole::Manager
    } else {
        node.role()
    }
}

/// Returns why a paired engine cannot become a manager while its daemon is one at `daemon_addr`. By
/// default the engine would listen on port 2377, and if the daemon has that port, the engine stays
/// down until it is reset.
pub fn port_conflict(engine: &Node, daemon_addr: &str) -> Option<String> {
    (label(engine, OWN_PORT_LABEL).is_none() && daemon_addr.ends_with(":2377")).then(|| format!(
        "the Docker Engine of node {} cannot become a manager while skepd on its machine uses port 2377; restart that \
         skepd with --listen :2378, and again when all nodes are ready. If the engine knows no other manager, stop Docker \
         during the second restart",
        engine.id
    ))
}

/// Whether this is the default path of an engine's socket.
pub fn is_docker_socket(path: &Path) -> bool {
    ["/var/run/docker.sock", "/run/docker.sock"].iter().any(|socket| path == Path::new(socket))
}

/// Returns whether this is a bind mount of the Docker socket at its default path.
pub fn is_docker_socket_mount(mount: &Mount) -> bool {
    mount.r#type() == Type::Bind && is_docker_socket(Path::new(&mount.source))
}

/// Returns whether tasks of this spec bind-mount the Docker socket at its default path.
pub fn mounts_docker_socket(spec: &TaskSpec) -> bool {
    spec.container().is_some_and(|container| container.mounts.iter().any(is_docker_socket_mount))
}
