//! Runs of a job: when one has ended, and what becomes of the tasks of earlier ones.

use std::sync::Arc;

use skep_objects::{
    service::cron::is_scheduled,
    task::{is_alive, state},
};
use skep_proto::swarmkit::{Node, Service, Task, TaskState, service_spec::Mode};
use skep_records::job_schedule;
use skep_store::Tables;

use super::{
    job_progress::{CompletionState, mark},
    nodes::is_eligible,
    plan::tasks_by_slot,
    slot::split_by_run,
    task::Slot,
};

/// How a run has ended.
#[derive(Clone, Debug, PartialEq)]
pub enum RunResult {
    /// All its tasks have completed.
    Succeeded,
    /// This task has failed, and the restart policy allows no other attempt.
    Failed(Arc<Task>),
}

/// Returns the result of the job's current run, or `None` while it still has tasks to run.
pub fn run_result(tables: &Tables, job: &Service) -> Option<RunResult> {
    let (mut ended, mut result) = (Vec::new(), RunResult::Succeeded);
    for (slot, tasks) in tasks_by_slot(tables, job.id.parse().ok()?, job) {
        let (tasks, _) = split_by_run(job, tasks);
        match mark(&tasks) {
            // The orchestrator is about to stop a task whose predecessor has completed after all.
            _ if tasks.iter().any(|task| is_alive(task)) => return None,
            CompletionState::Open => continue,
            CompletionState::InProgress => return None,
            CompletionState::GivenUp => result = RunResult::Failed(Arc::clone(tasks.last()?)),
            CompletionState::Done => {}
        }
        ended.push(slot);
    }
    let has_ended = |slot: Slot| ended.binary_search(&slot).is_ok();
    let is_over = match job.spec.as_ref()?.mode {
        Some(Mode::ReplicatedJob(mode)) => {
            (0..mode.total_completions).all(|slot| has_ended(Slot::Number(slot)))
        }
        // Without any task it waits for a node.
        _ => {
            let mut nodes = tables.all::<Node>().filter(|node| is_eligible(job, node));
            !ended.is_empty()
                && nodes.all(|node| node.id.parse().is_ok_and(|id| has_ended(Slot::Node(id))))
        }
    };
    is_over.then_some(result)
}

/// Returns the desired state for a task of an earlier run, or `None` to leave it unchanged. A
/// scheduled job keeps some runs for their logs.
pub(super) fn retired_state(tables: &Tables, job: &Service, task: &Task) -> Option<TaskState> {
    if task.desired_state >= TaskState::Remove as i32 {
        return None;
    }
    let is_kept = is_scheduled(job)
        && state(task) >= TaskState::Assigned as i32
        && task.job_iteration.is_some_and(|run| {
            // If the history cannot be read, it may need any run.
            job_schedule::get(tables, &job.id)
                .map_or(true, |record| job_schedule::keeps_tasks(&record, run.index))
        });
    if is_kept { is_alive(task).then_some(TaskState::Shutdown) } else { Some(TaskState::Remove) }
}
