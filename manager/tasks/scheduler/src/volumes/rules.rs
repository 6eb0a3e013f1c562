//! Whether a task on one node may use one cluster volume. Pure.

use skep_objects::{
    node::engine_version,
    volumes::{
        cluster_volumes::{availability, csi_info, driver, is_single_node, sharing, status_on},
        mounts,
    },
};
use skep_proto::{
    ids::NodeId,
    pairing::label,
    swarmkit::{
        Node, NodeCsiInfo, Task, Topology, Volume, VolumeAttachment, volume_access_mode::Sharing,
        volume_publish_status::State, volume_spec::VolumeAvailability,
    },
};

/// Why a task cannot use a volume on a node. Each message is written to follow the volume's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Obstacle {
    #[error("does not exist")]
    Missing,
    #[error("has too few volumes for the task's mounts")]
    TooFew,
    #[error(
        "has no free member: {member} is kept for {owner}; create another member, or run \
         'skep volume unpin {member}' if that slot does not need its data"
    )]
    Kept { member: String, owner: String },
    #[error("is being deleted")]
    Deleted,
    #[error("is not created yet")]
    NotCreated,
    #[error("is paused or drained")]
    Inactive,
    #[error("is read-only, and the mount is not")]
    ReadOnly,
    #[error("needs the plugin {0}, which the node lacks")]
    NoPlugin(String),
    #[error("needs a CSI plugin, which the node's Docker Engine cannot load; upgrade it to 28.2")]
    EngineVersion,
    #[error("cannot be reached from the topology in the node's labels")]
    Topology,
    #[error("would exceed the node's limit of {0} volumes")]
    NodeLimit(i64),
    #[error("is used by another task")]
    OtherTask,
    #[error("is still attached to another node")]
    OtherNode,
    #[error("is being detached from the node")]
    Detaching,
}

impl Obstacle {
    /// Returns whether the obstacle is the volume's use by other tasks, and so ends when they do.
    /// These obstacles sort last.
    pub fn is_other_use(&self) -> bool {
        *self >= Obstacle::OtherTask
    }
}

/// A task that has a volume.
#[derive(Clone, Copy, Debug)]
pub struct User {
    pub node: NodeId,
    pub writes: bool,
}

/// Whether one of the task's mounts of this volume is writable.
pub fn writes(task: &Task, attachments: &[VolumeAttachment], volume_id: &str) -> bool {
    let mut writable = mounts(task.spec.as_deref()).iter().filter(|mount| !mount.readonly);
    writable.any(|mount| {
        attachments
            .iter()
            .any(|attachment| attachment.id == volume_id && attachment.target == mount.target)
    })
}

/// Checks what does not depend on other tasks. Returns what the plugin reports on the node.
pub fn check_node<'n>(
    volume: &Volume,
    node: &'n Node,
    writes: bool,
) -> Result<&'n NodeCsiInfo, Obstacle> {
    if volume.pending_delete {
        return Err(Obstacle::Deleted);
    }
    if volume.volume_info.is_none() {
        return Err(Obstacle::NotCreated);
    }
    if availability(volume) != VolumeAvailability::Active {
        return Err(Obstacle::Inactive);
    }
    if writes && sharing(volume) == Sharing::ReadOnly {
        return Err(Obstacle::ReadOnly);
    }
    let info = csi_info(volume, node).ok_or_else(|| match engine_version(node) {
        Some(version) if version < (23, 0) || ((26, 1)..(28, 2)).contains(&version) => {
            Obstacle::EngineVersion
        }
        _ => Obstacle::NoPlugin(driver(volume).to_owned()),
    })?;
    if !can_reach(volume, node, info) {
        return Err(Obstacle::Topology);
    }
    Ok(info)
}

/// Whether the node has the plugin of a cluster volume, and is in its topology.
pub fn can_attach(volume: &Volume, node: &Node) -> bool {
    csi_info(volume, node).is_some_and(|info| can_reach(volume, node, info))
}

fn can_reach(volume: &Volume, node: &Node, info: &NodeCsiInfo) -> bool {
    let topologies = volume.volume_info.as_ref().map_or(&[][..], |made| &made.accessible_topology);
    topologies.is_empty() || topologies.iter().any(|topology| is_in(topology, node, info))
}

/// Engines drop the topology that their plugin reports, so node labels count too. A segment that
/// is unknown matches, or no swarm without labels could use such volumes.
fn is_in(topology: &Topology, node: &Node, info: &NodeCsiInfo) -> bool {
    topology.segments.iter().all(|(key, value)| {
        let reported =
            info.accessible_topology.as_ref().and_then(|topology| topology.segments.get(key));
        reported
            .map(String::as_str)
            .or_else(|| label(node, key))
            .is_none_or(|actual| actual == value)
    })
}

/// Checks scope and sharing against the volume's other tasks. These are read only if they matter.
pub fn check_use(
    volume: &Volume,
    new: User,
    others: impl Iterator<Item = User>,
) -> Result<(), Obstacle> {
    let is_only_writer = new.writes && sharing(volume) == Sharing::OneWriter;
    if is_single_node(volume) || is_only_writer {
        let others = Vec::from_iter(others);
        let excludes = |other: &User| {
            sharing(volume) == Sharing::None
                || is_only_writer && other.writes
                || is_single_node(volume) && other.node != new.node
        };
        if others.iter().any(excludes) {
            return Err(Obstacle::OtherTask);
        }
        // A node that has not released the volume may still run a task that the store has dropped.
        let has_user = |id: &str| others.iter().chain([&new]).any(|user| user.node.as_str() == id);
        if !volume.publish_status.iter().all(|status| has_user(&status.node_id)) {
            return Err(Obstacle::OtherNode);
        }
    }
    match status_on(volume, new.node.as_str()).map(|status| status.state()) {
        Some(State::PendingNodeUnpublish | State::PendingUnpublish) => Err(Obstacle::Detaching),
        _ => Ok(()),
    }
}
