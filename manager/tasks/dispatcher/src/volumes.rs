//! Computes the assignments of cluster volumes for a node, and the effects of its reports. Does no
//! I/O.

use skep_objects::{
    node::plugins::{short, tagged},
    task::{is_wanted, state},
    volumes::cluster_volumes::{of_task, status_on},
};
use skep_proto::{
    ids::{NodeId, VolumeId},
    swarmkit::{Driver, Task, TaskState, Volume, VolumeAssignment, volume_publish_status::State},
};
use skep_records::{ReadResult as _, RecordError, cluster_volumes as records};
use skep_store::{Tables, Tx};

/// An instruction to a node about a cluster volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Mount,
    /// The node must unmount the volume. This also goes to a node that never got the volume,
    /// because its report is needed.
    Unmount,
}

pub fn order(tables: &Tables, volume: &Volume, node: &NodeId) -> Option<Order> {
    match status_on(volume, node.as_str()).map(|status| status.state()) {
        Some(State::Published) => Some(Order::Mount),
        Some(State::PendingNodeUnpublish) => Some(Order::Unmount),
        _ => {
            let detached =
                records::get(tables, &volume.id).unreadable_as_absent().detached_node_ids;
            detached.iter().any(|id| id == node.as_str()).then_some(Order::Unmount)
        }
    }
}

/// Builds the assignment of a volume to a node. An engine needs all fields, even to unmount.
pub fn assignment(volume: &Volume, node: &NodeId) -> VolumeAssignment {
    let spec = volume.spec.clone().unwrap_or_default();
    let info = volume.volume_info.clone().unwrap_or_default();
    let status = status_on(volume, node.as_str()).cloned().unwrap_or_default();
    VolumeAssignment {
        id: volume.id.clone(),
        volume_id: info.volume_id,
        driver: spec.driver.map(|driver| Driver { name: tagged(short(&driver.name)), ..driver }),
        volume_context: info.volume_context,
        publish_context: status.publish_context,
        access_mode: spec.access_mode,
        secrets: spec.secrets,
    }
}

/// Whether a volume of a new task is not attached yet. An engine would reject the task after
/// waiting for 5 minutes.
pub fn is_awaited_by(tables: &Tables, task: &Task) -> bool {
    let mut statuses = of_task(tables, task).filter_map(|volume| status_on(volume, &task.node_id));
    statuses.any(|status| status.state() == State::PendingPublish)
        && is_wanted(task)
        && state(task) == TaskState::Assigned as i32
}

/// Stores that a node has unmounted a volume, if it was asked to.
pub fn write_report(tx: &mut Tx, id: VolumeId, node: NodeId) -> Result<(), RecordError> {
    let is_asked = |volume: &Volume| order(tx, volume, &node) == Some(Order::Unmount);
    if !tx.get::<Volume>(&id).is_some_and(|volume| is_asked(volume)) {
        return Ok(());
    }
    tx.modify::<Volume>(&id, |volume| {
        for status in &mut volume.publish_status {
            if status.node_id == node.as_str() && status.state() == State::PendingNodeUnpublish {
                status.set_state(State::PendingUnpublish);
            }
        }
    })?;
    records::modify(tx, id.as_str(), |record| {
        record.detached_node_ids.retain(|id| id != node.as_str())
    })
}
