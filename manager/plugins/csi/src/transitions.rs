//! The writes for a volume. Each reads the volume in its transaction, so no concurrent change is
//! lost.

use std::sync::Arc;

use skep_objects::{
    task::{id, is_wanted, status_error},
    volumes::{
        STOP_LABEL,
        cluster_volumes::{availability, csi_info, name, users, users_on},
        must_stop, volume_groups,
    },
};
use skep_plugin_client::explain_wait;
use skep_proto::{
    ids::{TaskId, VolumeId},
    skep::ClusterVolumeRecord,
    swarmkit::{
        Node, Task, Volume, VolumePublishStatus, volume_publish_status::State,
        volume_spec::VolumeAvailability,
    },
};
use skep_records::{RecordError, cluster_volumes as records};
use skep_store::{StoreError, Tables, Tx};

use crate::step::{Outcome, Step};

/// Tasks that one transaction changes. The others follow in the next one.
const TASKS_MAX: usize = 50;

/// Makes the changes that need no call.
pub fn reconcile(tx: &mut Tx, id: VolumeId, may_release: bool) -> Result<(), RecordError> {
    let Some(old) = tx.get::<Volume>(&id).cloned() else {
        skep_records::delete_damaged::<ClusterVolumeRecord>(tx, &[id.as_str()])?;
        return skep_records::delete::<ClusterVolumeRecord>(tx, &[id.as_str()]);
    };
    let old = record_slot(tx, old)?;
    record_nodes(tx, &old)?;
    stop_if_drained(tx, &old)?;
    show_errors_in_tasks(tx, &old)?;
    if may_release && has_unused_node(tx, &old) {
        let mut volume = Volume::clone(&old);
        for status in &mut volume.publish_status {
            if let Some(state) = released_state(tx, &old, status) {
                enter(status, state);
            }
        }
        tx.update(volume)?;
    }
    Ok(())
}

/// Keeps a member of a group for a task that an older or a stock leader has assigned. The write
/// starts another pass for the next task.
fn record_slot(tx: &mut Tx, volume: Arc<Volume>) -> Result<Arc<Volume>, StoreError> {
    let tables: &Tables = tx;
    let kept = users(tables, &volume)
        .filter(|task| is_wanted(task) && !must_stop(task))
        .filter(|task| !volume_groups::is_kept_for(&volume, task))
        .find_map(|task| {
            volume_groups::keep(&volume, task, &task.node_id, &task.volumes)
                .filter(|_| volume_groups::is_allowed(tables, task, &task.node_id, &task.volumes))
        });
    kept.map_or(Ok(volume), |kept| tx.update(kept))
}

/// Returns whether the volume is published on a node where no task uses it, so that the node can
/// release it.
pub fn has_unused_node(tables: &Tables, volume: &Volume) -> bool {
    volume.publish_status.iter().any(|status| released_state(tables, volume, status).is_some())
}

/// Returns the volume's next publish state on a node, once no task uses it there.
fn released_state(tables: &Tables, volume: &Volume, status: &VolumePublishStatus) -> Option<State> {
    if users_on(tables, volume, &status.node_id).next().is_some() {
        return None;
    }
    match status.state() {
        State::PendingUnpublish => None,
        // The node has not got it, but a call without a response may have attached it.
        State::PendingPublish => Some(State::PendingUnpublish),
        _ if tables.get_text::<Node>(&status.node_id).is_none() => Some(State::PendingUnpublish),
        State::Published => Some(State::PendingNodeUnpublish),
        State::PendingNodeUnpublish => None,
    }
}

pub fn enter(status: &mut VolumePublishStatus, state: State) {
    status.set_state(state);
    status.message.clear();
}

/// Keeps the plugin's ID of each node for as long as the volume may be attached under it.
fn record_nodes(tx: &mut Tx, volume: &Volume) -> Result<(), RecordError> {
    let mut record = records::get(tx, &volume.id)?;
    let mut known = std::mem::take(&mut record.csi_node_ids);
    for VolumePublishStatus { node_id, .. } in &volume.publish_status {
        let reported = || Some(csi_info(volume, tx.get_text::<Node>(node_id)?)?.node_id.clone());
        let id = known.remove(node_id).or_else(reported);
        record.csi_node_ids.extend(id.map(|id| (node_id.clone(), id)));
    }
    record.detached_node_ids.retain(|node_id| tx.get_text::<Node>(node_id).is_some());
    records::modify(tx, &volume.id, |stored| *stored = record)
}

/// Stops the tasks that use a drained volume. They are stopped, not rejected, because the volume
/// must stay until their containers have ended.
fn stop_if_drained(tx: &mut Tx, volume: &Volume) -> Result<(), StoreError> {
    if availability(volume) != VolumeAvailability::Drain {
        return Ok(());
    }
    let running = users(tx, volume).filter(|task| is_wanted(task) && !must_stop(task));
    for task in Vec::from_iter(running.filter_map(|task| id(task)).take(TASKS_MAX)) {
        tx.modify::<Task>(&task, |task| {
            let purpose = format!("the drain of cluster volume {}", name(volume));
            task.annotations.get_or_insert_default().labels.insert(STOP_LABEL.into(), purpose);
        })?;
    }
    Ok(())
}

/// A task shows the error of one volume, or two failing ones would overwrite each other for ever.
fn show_errors_in_tasks(tx: &mut Tx, volume: &Volume) -> Result<(), StoreError> {
    let prefix = format!("waiting for cluster volume {}: ", name(volume));
    let mut changes: Vec<(TaskId, String)> = Vec::new();
    for status in &volume.publish_status {
        let is_failing = status.state() == State::PendingPublish && !status.message.is_empty();
        let text = if is_failing { format!("{prefix}{}", status.message) } else { String::new() };
        for task in users_on(tx, volume, &status.node_id).filter(|task| is_wanted(task)) {
            let shown = status_error(task);
            if shown != text && (shown.is_empty() || shown.starts_with(&prefix)) {
                changes.extend(id(task).map(|id| (id, text.clone())));
            }
        }
    }
    changes.iter().take(TASKS_MAX).try_for_each(|(id, text)| explain_wait(tx, *id, text))
}

/// Returns the volume, if it still needs this step.
pub fn needing(tables: &Tables, id: VolumeId, step: &Step) -> Option<Volume> {
    let volume = tables.get::<Volume>(&id)?;
    Step::all(volume).contains(step).then(|| Volume::clone(volume))
}

/// Stores the result of a step.
pub fn succeed(
    tx: &mut Tx,
    id: VolumeId,
    step: &Step,
    outcome: Outcome,
) -> Result<(), RecordError> {
    let Some(mut volume) = needing(tx, id, step) else { return Ok(()) };
    match outcome {
        Outcome::Created(info) => {
            volume.volume_info = Some(info);
            records::modify(tx, &volume.id, |record| record.error.clear())?;
        }
        Outcome::Published(context) => {
            if let Some(status) = status_of(&mut volume, step) {
                enter(status, State::Published);
                status.publish_context = context;
            }
        }
        Outcome::Unpublished => {
            volume.publish_status.retain(|status| Some(&*status.node_id) != step.node_id());
            record_nodes(tx, &volume)?;
        }
        Outcome::Deleted => return Ok(tx.remove::<Volume>(&id).map(drop)?),
    }
    Ok(tx.update(volume).map(drop)?)
}

/// Stores the error of a step.
pub fn fail(tx: &mut Tx, id: VolumeId, step: &Step, error: String) -> Result<(), RecordError> {
    let Some(mut volume) = needing(tx, id, step) else { return Ok(()) };
    let Some(status) = status_of(&mut volume, step) else {
        return records::modify(tx, id.as_str(), |record| record.error = error);
    };
    if status.message != error {
        status.message = error;
        tx.update(volume)?;
    }
    Ok(())
}

fn status_of<'v>(volume: &'v mut Volume, step: &Step) -> Option<&'v mut VolumePublishStatus> {
    volume.publish_status.iter_mut().find(|status| Some(&*status.node_id) == step.node_id())
}
