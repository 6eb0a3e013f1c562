//! Which tasks hold a slot, so that it gets no other one.
//!
//! A task that has ended holds its slot if the restart policy forbids a replacement. A new spec, a
//! rollback and an abort give such a slot a new start.

use std::sync::Arc;

use skep_objects::{
    service::is_job,
    task::{
        ended_by_itself, is_wanted, state,
        successor::has_never_run,
        task_end::{has_completed, is_of_compose_service, is_stopped_server},
    },
};
use skep_proto::swarmkit::{Service, Task, TaskState, update_status::UpdateState};

use super::{
    dirty::{has_same_containers, is_dirty},
    restart::{NoRestartReason, may_restart, no_restart_reason},
    unix_micros::UnixMicros,
};

/// Returns the tasks that occupy a slot: the wanted ones, or else the last one if it will not be
/// replaced. `tasks` are all tasks of the slot, oldest first.
pub(super) fn occupants<'a>(service: &Service, tasks: &[&'a Arc<Task>]) -> Vec<&'a Arc<Task>> {
    let wanted: Vec<_> = tasks.iter().copied().filter(|task| is_wanted(task)).collect();
    if !wanted.is_empty() {
        return wanted;
    }
    let holds = |last: &&Arc<Task>| {
        !may_restart(last, tasks)
            && !is_rolled_back(service, last, tasks)
            && !has_failed_under_other_settings(service, last, tasks)
    };
    Vec::from_iter(last_task(tasks).filter(holds))
}

/// Whether the slot is vacant and a rollback must give it a task before it completes. Afterwards
/// the slot's last task would hold it again, and nothing would start.
pub(super) fn awaits_rollback(service: &Service, tasks: &[&Arc<Task>]) -> bool {
    !tasks.iter().any(|task| is_wanted(task))
        && last_task(tasks).is_some_and(|last| is_rolled_back(service, last, tasks))
}

/// Returns the slot's last task if it has used up its restart attempts, but gets new attempts with
/// the same containers because other settings have changed.
pub(super) fn retried_task<'a>(
    service: &Service,
    tasks: &[&'a Arc<Task>],
) -> Option<&'a Arc<Task>> {
    last_task(tasks).filter(|last| has_failed_under_other_settings(service, last, tasks))
}

/// Whether the slot is down because tasks with the service's containers have failed there.
pub(super) fn is_failing(service: &Service, tasks: &[&Arc<Task>]) -> bool {
    tasks.iter().rfind(|task| !is_starting(task)).is_some_and(|last| {
        last.desired_state < TaskState::Remove as i32
            && ended_by_itself(last)
            && !has_completed(last)
            && has_containers_of(service, last)
    })
}

/// Whether the task is wanted, and has not run yet.
pub(super) fn is_starting(task: &Task) -> bool {
    is_wanted(task) && state(task) < TaskState::Running as i32
}

/// Whether the slot keeps its outdated task, because the new one has failed in this update as often
/// as the restart policy allows.
pub(super) fn has_no_attempt_left(service: &Service, tasks: &[&Arc<Task>]) -> bool {
    let [earlier @ .., newest] = tasks else { return false };
    !is_wanted(newest)
        && newest.spec_version == service.spec_version
        && UnixMicros::created(newest) >= update_started_at(service)
        && earlier.iter().any(|task| is_wanted(task))
        && !may_restart(newest, tasks)
}

/// Returns the newest task that is not being removed. A successor that has never run does not
/// count, because its predecessor has outlived it.
pub(super) fn last_task<'a>(tasks: &[&'a Arc<Task>]) -> Option<&'a Arc<Task>> {
    let counts =
        |task: &&Arc<Task>| task.desired_state < TaskState::Remove as i32 && !has_never_run(task);
    tasks.iter().copied().rfind(counts)
}

/// Whether a rollback is in progress that replaces this ended task. A completed task runs again
/// only with other containers.
fn is_rolled_back(service: &Service, task: &Task, tasks: &[&Arc<Task>]) -> bool {
    let status = service.update_status.as_ref();
    if status.is_none_or(|status| status.state() != UpdateState::RollbackStarted) {
        return false;
    }
    if is_dirty(service, task, None) {
        !(has_completed(task) && has_containers_of(service, task))
    } else {
        has_used_up_attempts(task, tasks) && UnixMicros::created(task) < update_started_at(service)
    }
}

/// Whether the task has used up its attempts under another spec with the same containers. No update
/// replaces such a task. For `skep up`, a task without any restart has used them up too, and so has
/// a server that was stopped.
fn has_failed_under_other_settings(service: &Service, task: &Task, tasks: &[&Arc<Task>]) -> bool {
    let is_unfinished =
        || is_of_compose_service(task) && !has_completed(task) && !may_restart(task, tasks);
    task.spec_version.is_some()
        && task.spec_version != service.spec_version
        && !is_job(service)
        && (has_used_up_attempts(task, tasks) || is_unfinished() || is_stopped_server(task))
        && has_containers_of(service, task)
}

fn has_used_up_attempts(task: &Task, tasks: &[&Arc<Task>]) -> bool {
    !has_completed(task)
        && matches!(no_restart_reason(task, tasks), Some(NoRestartReason::AttemptsUsedUp(_)))
}

pub(super) fn has_containers_of(service: &Service, task: &Task) -> bool {
    service.spec.as_ref().is_some_and(|spec| has_same_containers(&spec.task, &task.spec))
}

fn update_started_at(service: &Service) -> UnixMicros {
    let status = service.update_status.as_ref();
    status.and_then(|status| status.started_at).unwrap_or_default().into()
}
