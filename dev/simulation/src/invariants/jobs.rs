//! Each completion of a job has one task at a time, and none once it is done. That the job reaches
//! its count is part of [`convergence`](super::convergence).
//!
//! A task that was given up with its node may complete all the same, also after its replacement has
//! started.

use std::collections::BTreeSet;

use skep_objects::task::is_alive;
use skep_proto::swarmkit::{Service, Task, TaskState, service_spec::Mode};
use skep_store::{Object as _, Tables};

use super::change::{Change, describe_task, mode, state};
use crate::Violation;

pub fn check(change: &Change) -> Result<(), Violation> {
    for service in change.new.all::<Service>() {
        let Some(Mode::ReplicatedJob(job)) = mode(service) else { continue };
        let done = completed_slots(change.new, service);
        let active =
            of_run(change.new, service).filter(|task| is_alive(task) && !done.contains(&task.slot));
        let (active, completed) = (active.count() as u64, done.len() as u64);
        if active > job.max_concurrent || completed + active > job.total_completions {
            let name = service.name().unwrap_or_default();
            return Err(violation!(
                "{name} has {completed} completed and {active} active tasks, with {job:?}"
            ));
        }
        let done_before = completed_slots(change.old, service);
        let may_run = |task: &Task| task.desired_state() == TaskState::Complete;
        let is_started = |task: &&Task| {
            may_run(task) && change.old.get_text::<Task>(&task.id).is_none_or(|old| !may_run(old))
        };
        if let Some(task) = of_run(change.new, service)
            .filter(is_started)
            .find(|task| done_before.contains(&task.slot))
        {
            return Err(violation!("{} repeats a completion", describe_task(change.new, task)));
        }
    }
    Ok(())
}

/// The completions of the job's current run that are done.
pub fn completed_slots(tables: &Tables, service: &Service) -> BTreeSet<u64> {
    of_run(tables, service)
        .filter(|task| state(task) == TaskState::Complete)
        .map(|task| task.slot)
        .collect()
}

fn of_run<'a>(tables: &'a Tables, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let run = service.job_status.as_ref().and_then(|status| status.job_iteration);
    let tasks = tables.all::<Task>().map(|task| &**task);
    tasks.filter(move |task| task.service_id == service.id && task.job_iteration == run)
}
