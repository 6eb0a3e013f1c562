//! Gives a task its cluster volumes, in the transaction that assigns it.

use skep_objects::{
    task::{id, successor::predecessor},
    volumes::{
        cluster_volumes::{status_on, users},
        volume_groups,
    },
};
use skep_proto::{
    ids::{NodeId, VolumeId},
    swarmkit::{Node, Task, Volume, VolumeAttachment, VolumePublishStatus},
};
use skep_store::{StoreError, Tables, Tx};

use super::rules::{User, check_node, check_use, writes};

/// Returns whether the task can still use the chosen volumes on this node: each must exist, suit
/// the node and allow this use beside its other users, and the volume groups must allow the choice.
pub fn is_possible(
    tables: &Tables,
    task: &Task,
    node: NodeId,
    chosen: &[VolumeAttachment],
) -> bool {
    let check = |attachment: &VolumeAttachment| {
        let volume = tables.get_text::<Volume>(&attachment.id)?;
        let new = User { node, writes: writes(task, chosen, &volume.id) };
        check_node(volume, tables.get::<Node>(&node)?, new.writes).ok()?;
        let others = users(tables, volume).filter_map(|other| {
            let writes = writes(other, &other.volumes, &volume.id);
            let user = User { node: other.node_id.parse().ok()?, writes };
            (user.node != node || id(other) != predecessor(task)).then_some(user)
        });
        check_use(volume, new, others).ok()
    };
    chosen.iter().all(|attachment| check(attachment).is_some())
        && volume_groups::is_allowed(tables, task, node.as_str(), chosen)
}

/// Asks for the volumes that the node does not have yet, and keeps the members of groups for the
/// task's slot.
pub fn request(
    tx: &mut Tx,
    task: &Task,
    node: NodeId,
    chosen: &[VolumeAttachment],
) -> Result<(), StoreError> {
    for id in chosen.iter().filter_map(|attachment| attachment.id.parse::<VolumeId>().ok()) {
        let stored = tx.get::<Volume>(&id);
        let kept =
            stored.and_then(|volume| volume_groups::keep(volume, task, node.as_str(), chosen));
        if let Some(volume) = kept {
            tx.update(volume)?;
        }
        if tx.get::<Volume>(&id).is_some_and(|volume| status_on(volume, node.as_str()).is_none()) {
            let pending = VolumePublishStatus { node_id: node.to_string(), ..Default::default() };
            tx.modify::<Volume>(&id, |volume| volume.publish_status.push(pending))?;
        }
    }
    Ok(())
}
