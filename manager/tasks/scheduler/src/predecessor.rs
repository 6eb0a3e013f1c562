//! Detects tasks that can never start: they need a port, resources or a slot that only their
//! predecessor has, which runs until the new task does (`--update-order start-first`).

use std::{sync::Arc, time::SystemTime};

use skep_proto::{sticky::required_node, swarmkit::Task};

use super::{
    filter::Filter,
    requirements::{GroupKey, GroupSpec},
    state::SchedulerState,
};

/// The advice for such a task.
pub const STOP_FIRST: &str =
    "it needs what the old task still uses: set `--update-order stop-first`";

/// Whether no node fits the task now, but one would without its predecessors `before`. The state is
/// unchanged afterwards.
pub fn waits_for_predecessor(
    state: &mut SchedulerState,
    task: &Task,
    before: &[Arc<Task>],
    now: SystemTime,
) -> bool {
    let Ok(id) = task.id.parse::<skep_proto::ids::TaskId>() else { return false };
    let spec = GroupSpec::of(task, GroupKey::of(task, id.into()));
    if before.is_empty() || finds_node(state, task, &spec) {
        return false;
    }
    without_tasks(state, before, now, |state| finds_node(state, task, &spec))
}

/// Answers a question as if these tasks had stopped. The state is unchanged afterwards.
pub fn without_tasks<T>(
    state: &mut SchedulerState,
    tasks: &[Arc<Task>],
    now: SystemTime,
    question: impl FnOnce(&SchedulerState) -> T,
) -> T {
    let tasks = || tasks.iter().filter_map(|task| Some((task.id.parse().ok()?, task)));
    tasks().for_each(|(id, _)| state.revert(id));
    let answer = question(state);
    tasks().for_each(|(id, task)| state.put_task(id, task, now));
    answer
}

fn finds_node(state: &SchedulerState, task: &Task, spec: &GroupSpec) -> bool {
    let only = required_node(task).map(|node| state.nodes().index_of(&node));
    state.nodes().iter().any(|(index, node)| {
        let of_service = state.of_service(spec.service, index);
        only.is_none_or(|only| only == Some(index))
            && Filter::ALL.iter().all(|filter| {
                filter.passes(&spec.requirements, node, of_service, &state.nodes.volumes)
            })
    })
}
