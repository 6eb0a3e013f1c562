//! Has the scheduler look again at tasks that wait, when their data has changed.

use std::sync::Arc;

use skep_objects::{
    task::{has_ended, id, is_alive, is_wanted},
    volumes::mounts_any,
};
use skep_proto::{
    sticky::{self as label, pinned_node},
    swarmkit::{Service, Task, TaskState},
};
use skep_records::RecordError;
use skep_store::{By, Tables, Tx};

use crate::{Question, Subject, WaitKind, locate, waits_for_data};

/// Whether the task waits for the node that has its data.
pub fn waits_for_node(task: &Task) -> bool {
    is_wanted(task) && task.node_id.is_empty() && !has_ended(task) && pinned_node(task).is_some()
}

/// Has the scheduler look again at the unassigned tasks that mount these volumes or host paths,
/// after a change of their pins or locks.
pub fn update_waiting_tasks(tx: &mut Tx, names: &[String]) -> Result<(), RecordError> {
    let states = [TaskState::New, TaskState::Pending].into_iter();
    let unassigned = states.flat_map(|state| tx.find::<Task>(By::TaskState(state)));
    let waiting: Vec<Arc<Task>> =
        unassigned.filter(|task| is_alive(task) && mounts_any(task, names)).cloned().collect();
    waiting.iter().try_for_each(|task| update_task(tx, task))
}

/// Has the scheduler look again at an unassigned task, if its data may let it go elsewhere now.
pub fn update_task(tx: &mut Tx, old: &Task) -> Result<(), RecordError> {
    let (Some(id), Some(service)) = (id(old), tx.get_text::<Service>(&old.service_id)) else {
        return Ok(());
    };
    let node = locate(tx, Subject::TaskWithoutLabel(service, old)).ok().flatten();
    if node != pinned_node(old) || waits_for_data(old) {
        tx.modify::<Task>(&id, |task| {
            label::pin(task, node);
            Question::Paths.set(task, None);
            task.status.get_or_insert_default().err.clear();
        })?;
    }
    Ok(())
}

/// Whether an unassigned task has another node or reason to wait than its data group has now.
pub fn must_follow_group(tables: &Tables, task: &Task) -> bool {
    let service = tables.get_text::<Service>(&task.service_id);
    let Some(service) = service.filter(|_| is_alive(task) && task.node_id.is_empty()) else {
        return false;
    };
    let waits_for_group = WaitKind::of(task) == Some(WaitKind::Group);
    match locate(tables, Subject::TaskWithoutLabel(service, task)) {
        Err(wait) => waits_for_group && !wait.is_shown_by(task),
        Ok(_) if waits_for_group => true,
        // The check of its host paths has chosen its node, and looks at it again.
        Ok(None) if Question::Paths.node(task).is_some() => false,
        Ok(node) => node != pinned_node(task),
    }
}

/// Updates the task with this ID, if it [`must_follow_group`].
pub fn follow_group(tx: &mut Tx, id: String) -> Result<(), RecordError> {
    let task = tx.get_text::<Task>(&id).filter(|task| must_follow_group(tx, task)).cloned();
    task.map_or(Ok(()), |task| update_task(tx, &task))
}
