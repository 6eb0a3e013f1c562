//! Cluster volumes: their fields, and the tasks that use them.

use std::sync::Arc;

use skep_proto::swarmkit::{
    Node, NodeCsiInfo, Task, Volume, VolumeAccessMode, VolumePublishStatus,
    volume_access_mode::{Scope, Sharing},
    volume_spec::VolumeAvailability,
};
use skep_store::{By, Object as _, Tables};

use crate::{
    names::hostname,
    node::{engine_version, plugins},
    task::is_on_worker,
};

/// The beginning of the source of a mount that takes any volume of a group.
pub const GROUP_PREFIX: &str = "group:";

/// In the status of a pending task: a node would take it, if its volume were free.
pub const IN_USE: &str = "cluster volume is in use";

/// Returns the name of a cluster volume.
pub fn name(volume: &Volume) -> &str {
    volume.annotations().map_or("", |annotations| &annotations.name)
}

/// Returns the name of the volume's CSI plugin.
pub fn driver(volume: &Volume) -> &str {
    let driver = volume.spec.as_ref().and_then(|spec| spec.driver.as_ref());
    driver.map_or("", |driver| &driver.name)
}

/// Returns the volume's group, or an empty string if it has none.
pub fn group(volume: &Volume) -> &str {
    volume.spec.as_ref().map_or("", |spec| &spec.group)
}

/// Returns the mount sources that can select this volume: its group, if any, and its name.
pub fn sources(volume: &Volume) -> impl Iterator<Item = String> {
    let group = Some(group(volume)).filter(|group| !group.is_empty());
    let group = group.map(|group| format!("{GROUP_PREFIX}{group}"));
    group.into_iter().chain([name(volume).to_owned()])
}

fn access_mode(volume: &Volume) -> Option<&VolumeAccessMode> {
    volume.spec.as_ref()?.access_mode.as_ref()
}

/// Returns the sharing mode, which says which tasks may use the volume at the same time.
pub fn sharing(volume: &Volume) -> Sharing {
    access_mode(volume).map(VolumeAccessMode::sharing).unwrap_or_default()
}

/// Returns whether only one node may use the volume at a time: it has no access mode, its scope is
/// single-node, or its sharing is `None`.
pub fn is_single_node(volume: &Volume) -> bool {
    access_mode(volume).is_none_or(|mode| mode.scope() == Scope::SingleNode)
        || sharing(volume) == Sharing::None
}

/// Returns the availability in the volume's spec.
pub fn availability(volume: &Volume) -> VolumeAvailability {
    volume.spec.as_ref().map(|spec| spec.availability()).unwrap_or_default()
}

/// Returns the publish status of the volume on a node.
pub fn status_on<'v>(volume: &'v Volume, node_id: &str) -> Option<&'v VolumePublishStatus> {
    volume.publish_status.iter().find(|status| status.node_id == node_id)
}

/// Returns the information that the volume's CSI plugin has reported on a node.
pub fn csi_info<'n>(volume: &Volume, node: &'n Node) -> Option<&'n NodeCsiInfo> {
    let mut reported = node.description.as_ref()?.csi_info.iter();
    reported.find(|info| plugins::is_same(&info.plugin_name, driver(volume)))
}

/// Returns the tasks that may be using the volume on a node. A task counts until its node reports
/// that it has ended, however long that node is down.
pub fn users_on<'t>(
    tables: &'t Tables,
    volume: &'t Volume,
    node_id: &str,
) -> impl Iterator<Item = &'t Arc<Task>> + use<'t> {
    let node = node_id.parse().ok().filter(|id| tables.get::<Node>(id).is_some());
    let tasks = node.into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    tasks.filter(|task| {
        is_on_worker(task) && task.volumes.iter().any(|attachment| attachment.id == volume.id)
    })
}

/// Returns the tasks that may be using the volume on any node.
pub fn users<'t>(tables: &'t Tables, volume: &'t Volume) -> impl Iterator<Item = &'t Arc<Task>> {
    volume.publish_status.iter().flat_map(|status| users_on(tables, volume, &status.node_id))
}

/// Returns the cluster volumes that the scheduler has chosen for a task.
pub fn of_task<'t>(tables: &'t Tables, task: &Task) -> impl Iterator<Item = &'t Arc<Volume>> {
    task.volumes.iter().filter_map(|attachment| tables.get_text(&attachment.id))
}

/// The host name of an engine that cannot read the raft log of a swarm with cluster volumes.
#[derive(Debug, thiserror::Error)]
#[error(
    "a manager on {0} cannot store cluster volumes; upgrade its Docker Engine to 23 or later, or \
     demote or remove the node"
)]
pub struct EngineTooOld(String);

/// Checks that the node can be a manager of a swarm with cluster volumes.
pub fn check_manager(node: &Node) -> Result<(), EngineTooOld> {
    if engine_version(node).is_some_and(|(major, _)| major < 23) {
        return Err(EngineTooOld(hostname(node).to_owned()));
    }
    Ok(())
}
