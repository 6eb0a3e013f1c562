//! Successors: the new tasks of a stop-first update, which are prepared while the old ones run.
//!
//! A successor has the desired state PREPARING, and names its predecessor in a label. It loses both
//! when the predecessor is stopped or has ended, but not while a node prepares it.

use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState},
};

use crate::task::state;

/// Label of a successor: the ID of the task that it is to replace.
pub const REPLACES_LABEL: &str = "skep.replaces";

/// Makes a new task the successor of `old`.
pub fn mark(new: &mut Task, old: &Task) {
    new.set_desired_state(TaskState::Preparing);
    let labels = &mut new.annotations.get_or_insert_default().labels;
    labels.insert(REPLACES_LABEL.to_owned(), old.id.clone());
}

/// Returns the task that keeps running until this one is prepared, or `None` if this one is not a
/// successor.
pub fn predecessor(task: &Task) -> Option<TaskId> {
    if task.desired_state != TaskState::Preparing as i32 {
        return None;
    }
    task.annotations.as_ref()?.labels.get(REPLACES_LABEL)?.parse().ok()
}

/// Whether the task was made as a successor and has never run. A stock manager starts a successor
/// without removing its label.
pub fn has_never_run(task: &Task) -> bool {
    let has_run = [TaskState::Running, TaskState::Complete, TaskState::Failed];
    task.annotations
        .as_ref()
        .is_some_and(|annotations| annotations.labels.contains_key(REPLACES_LABEL))
        && !has_run.map(i32::from).contains(&state(task))
}
