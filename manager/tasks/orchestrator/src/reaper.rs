//! Deletes tasks that are no longer needed: removed tasks that no worker has, and the oldest ended
//! tasks of each slot beyond the history limit.

use skep_objects::{
    cluster::{self, DEFAULT_TASK_HISTORY},
    task::{has_ended, id, is_wanted, state, stop_time::was_killed},
    volumes::must_stop,
};
use skep_proto::swarmkit::{Cluster, Task, TaskState};

use super::{change::Change, restart::attempts_max, slot::SlotState, unix_micros::UnixMicros};

/// Whether the task can be deleted now: it should be removed and no worker has it, or it is
/// orphaned and has no service.
pub(super) fn is_deletable(task: &Task) -> bool {
    let state = state(task);
    let with_worker = (TaskState::Assigned as i32..TaskState::Complete as i32).contains(&state);
    let removed = task.desired_state == TaskState::Remove as i32 && !with_worker;
    removed || (task.service_id.is_empty() && state == TaskState::Orphaned as i32)
}

/// The tasks to delete from a slot.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Pruning {
    pub changes: Vec<Change>,
    /// The slot is still over the limit, but nothing more can be deleted yet.
    pub unfinished: bool,
}

/// Chooses the tasks to delete. The newest task stays, because it may hold the slot. So does its
/// predecessor while the newest one waits for it to stop. A completed task of a job is still
/// wanted, and stays too, like the one whose spec the slot may return to.
pub(super) fn prune(slot: &SlotState<'_>) -> Pruning {
    let Some(limit) = history_max(slot) else {
        return Pruning::default();
    };
    let mut excess = slot.tasks.len().saturating_sub(limit);
    let mut pruning = Pruning::default();
    let newest = slot.tasks.last();
    let waits = newest.is_some_and(|task| task.desired_state == TaskState::Ready as i32);
    let kept = if waits { 2 } else { 1 };
    let removable = slot.tasks.len().saturating_sub(kept);
    let mut candidates = slot.tasks[..removable].to_vec();
    if let Some(needed) = (excess > 0).then(|| slot.needed_task()).flatten() {
        candidates.retain(|task| task.id != needed.id);
    }
    // The volume operation that has stopped a task must see its kill. It holds the newest task
    // back until it has looked.
    if newest.is_some_and(|task| state(task) < TaskState::Assigned as i32) {
        candidates.retain(|task| !was_killed_for_operation(task));
    }
    // A task can outlive the new ones of a failed update. Its end is then the latest news.
    candidates.sort_by_key(|task| task.status.as_ref().map(UnixMicros::of_status));
    for task in candidates {
        if excess == 0 {
            break;
        }
        let never_runs = !is_wanted(task) && state(task) < TaskState::Assigned as i32;
        if has_ended(task) && !is_wanted(task) || never_runs {
            pruning.changes.extend(id(task).map(Change::Delete));
            excess -= 1;
        }
    }
    // The newest task never goes, so do not wait for it.
    pruning.unfinished = excess > 0 && slot.tasks.len() - pruning.changes.len() > 1;
    pruning
}

fn was_killed_for_operation(task: &Task) -> bool {
    must_stop(task) && task.status.as_ref().is_some_and(|status| was_killed(task, status))
}

/// Whether the slot is at the history limit.
pub(super) fn is_full(slot: &SlotState<'_>) -> bool {
    let limit = history_max(slot);
    !slot.tasks.is_empty() && limit.is_some_and(|limit| slot.tasks.len() >= limit)
}

/// Returns how many tasks a slot's history keeps, or `None` for all. This is the lower of the
/// cluster's setting and the number of attempts that the restart policy allows.
fn history_max(slot: &SlotState<'_>) -> Option<usize> {
    let cluster = cluster::get(slot.tables);
    let limit = cluster.map_or(DEFAULT_TASK_HISTORY, |cluster| history_limit(cluster));
    let attempts = slot.tasks.last().and_then(|task| attempts_max(task));
    let tried = attempts.and_then(|max| usize::try_from(max.saturating_add(1)).ok());
    usize::try_from(limit).ok().into_iter().chain(tried).min()
}

/// Returns the cluster's task history limit. A negative value keeps all tasks.
pub(super) fn history_limit(cluster: &Cluster) -> i64 {
    let orchestration = cluster.spec.as_ref().and_then(|spec| spec.orchestration);
    orchestration
        .map_or(DEFAULT_TASK_HISTORY, |orchestration| orchestration.task_history_retention_limit)
}
