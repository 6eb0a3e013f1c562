//! Takes a volume from a node that cannot release it.

use skep_objects::{
    names,
    node::is_lost,
    quote::bare,
    task::id,
    volumes::cluster_volumes::{self, status_on, users_on},
};
use skep_proto::{
    skep::{DetachVolumeRequest, VolumeChange},
    swarmkit::{Node, Task, TaskState, Volume, volume_publish_status::State},
};
use skep_records::{RecordError, cluster_volumes as records, volumes::hostname};
use skep_store::{By, StoreError, Tx};
use tonic::Status;

use crate::transitions::enter;

/// Why a volume was not detached.
#[derive(Debug, thiserror::Error)]
pub enum DetachError {
    #[error("no such cluster volume: {0} (see 'skep volume ls')")]
    NotFound(String),
    #[error("it is not attached to {0} (see 'skep volume ls')")]
    NotAttached(String),
    #[error("{hostname} is up, and {task} uses the volume there; drain the node or the volume")]
    InUse { hostname: String, task: String },
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<DetachError> for Status {
    fn from(error: DetachError) -> Status {
        match error {
            DetachError::NotFound(_) => Status::not_found(error.to_string()),
            _ => Status::failed_precondition(error.to_string()),
        }
    }
}

/// Gives up the volume's tasks on a node, and asks for the call that detaches it.
pub fn detach(tx: &mut Tx, request: &DetachVolumeRequest) -> Result<VolumeChange, DetachError> {
    let DetachVolumeRequest { name, node_id, forget } = request;
    let found = tx
        .find_one::<Volume>(By::Name(name.clone()))
        .filter(|volume| cluster_volumes::name(volume) == name);
    let mut volume = Volume::clone(found.ok_or_else(|| DetachError::NotFound(bare(name)))?);
    let hostname = hostname(tx, node_id).to_owned();
    if status_on(&volume, node_id).is_none() {
        return Err(DetachError::NotAttached(bare(&hostname)));
    }
    let users = Vec::from_iter(users_on(tx, &volume, node_id).cloned());
    let is_up = tx.get_text::<Node>(node_id).is_some_and(|node| !is_lost(node));
    if let Some(task) = users.first().filter(|_| is_up) {
        return Err(DetachError::InUse { hostname, task: names::task(task) });
    }

    let now = tx.now();
    for task in users.iter().filter_map(|task| id(task)) {
        tx.modify::<Task>(&task, |task| {
            let status = task.status.get_or_insert_default();
            status.set_state(TaskState::Orphaned);
            status.timestamp = Some(now);
            status.message = format!("cluster volume {name} was detached");
        })?;
    }
    records::modify(tx, &volume.id, |record| {
        record.detached_node_ids.retain(|other| other != node_id);
        record.detached_node_ids.push(node_id.clone());
    })?;
    if *forget {
        volume.publish_status.retain(|status| status.node_id != *node_id);
    }
    if let Some(status) = volume.publish_status.iter_mut().find(|status| status.node_id == *node_id)
    {
        enter(status, State::PendingUnpublish);
    }
    tx.update(volume)?;
    Ok(VolumeChange { hostname, ..Default::default() })
}
