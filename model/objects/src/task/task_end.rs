//! How a task has ended. Its last status shows neither how long it ran nor that its node was away,
//! so the leader adds labels when it stores that status.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use skep_ca::date_watch::TOLERANCE_SECONDS;
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{
        HealthConfig, Task, TaskSpec, TaskState, restart_policy::RestartCondition,
        task_status::RuntimeStatus,
    },
};

use crate::{
    labels::{self, COMPOSE},
    task::{
        STOPPED_UNASSIGNED, ended_by_itself, has_ended, is_of_job, label, restart_delay, state,
    },
};

/// Label of an ended task: the milliseconds for which it was running, 0 if it never was.
const RAN_LABEL: &str = "skep.ran";
/// Label of a task that was found to have ended when its node registered again.
const INTERRUPTED_LABEL: &str = "skep.interrupted";

/// A container that exits with code 0 and is restarted is a common way to run something regularly.
/// That is not the intention if both the run and the restart delay are shorter than this.
const REGULAR_RUN_MIN: Duration = Duration::from_secs(10);

/// A stored time that is this far ahead was written under a wrong date. The clocks of managers
/// differ by much less.
pub const WRONG_DATE_MIN: Duration = Duration::from_secs(TOLERANCE_SECONDS.unsigned_abs());
/// A task that has run for this long may be a server. It is just below the time after which a
/// deployment calls a running task converged.
const SERVER_RUN_TIME_MIN: Duration = Duration::from_secs(4);

/// Labels `new`, which is `old` with its next status, if the task has ended with that.
pub fn record(old: &Task, new: &mut Task, was_node_away: bool) {
    if has_ended(old) || !has_ended(new) || new.desired_state() == TaskState::Remove {
        return;
    }
    let was_running = state(old) == TaskState::Running as i32;
    let is_interrupted = was_node_away && ended_by_itself(new);
    let has_labels = new.annotations.as_ref().is_some_and(|all| !all.labels.is_empty());
    // Each task of each update ends like this, and its first label would double its memory.
    if was_running && state(new) == TaskState::Shutdown as i32 && !has_labels {
        return;
    }
    // An orphaned task keeps the time of its last status, at which it began to run.
    if was_running && state(new) == TaskState::Orphaned as i32 {
        return;
    }
    let millis = if was_running { run_time(old, status_time(new)).as_millis() } else { 0 };
    let labels = &mut new.annotations.get_or_insert_default().labels;
    labels.insert(RAN_LABEL.to_owned(), millis.to_string());
    if is_interrupted {
        labels.insert(INTERRUPTED_LABEL.to_owned(), "true".to_owned());
    }
}

/// Returns how long the task has been running, or ran. It is zero only if the task never ran, or
/// the time is unknown.
pub fn run_time(task: &Task, now: SystemTime) -> Duration {
    let between = |from, to| elapsed(from, to).max(Duration::from_millis(1));
    let Some(status) = &task.status else { return Duration::ZERO };
    match (status.state(), label(task, RAN_LABEL)) {
        (TaskState::Running, _) => between(status_time(task), now),
        (_, Some(millis)) => Duration::from_millis(millis.parse().unwrap_or(0)),
        (TaskState::Shutdown, None)
            if !task.node_id.is_empty() && status.message != STOPPED_UNASSIGNED =>
        {
            between(creation_time(task), status_time(task))
        }
        (TaskState::Orphaned, None) => {
            between(status_time(task), system_time(task.meta.and_then(|meta| meta.updated_at)))
        }
        _ => Duration::ZERO,
    }
}

/// Returns the time since a stored timestamp of a task. A timestamp far in the future was written
/// under a wrong date, and counts as long ago. Otherwise it would stay recent until that date.
pub fn elapsed(time: SystemTime, now: SystemTime) -> Duration {
    now.duration_since(time).unwrap_or_else(|ahead| {
        if ahead.duration() >= WRONG_DATE_MIN { ahead.duration() } else { Duration::ZERO }
    })
}

/// Whether the end of the task was labelled. Stock and older leaders do not do that.
pub fn is_recorded(task: &Task) -> bool {
    label(task, RAN_LABEL).is_some()
}

/// Whether the task has ended while its node was away, as in a reboot.
pub fn was_interrupted(task: &Task) -> bool {
    label(task, INTERRUPTED_LABEL).is_some()
}

/// Whether `skep up` has deployed the service of the task, and that is no job.
pub fn is_of_compose_service(task: &Task) -> bool {
    let label = task.service_annotations.as_ref().and_then(|service| service.labels.get(COMPOSE));
    !is_of_job(task) && label.is_some_and(|text| labels::boolean(text).is_ok_and(|is_on| is_on))
}

/// Returns whether the task has done its work and exited with code 0.
///
/// A server also exits with code 0 when its engine shuts down, or stops it as unhealthy. Neither
/// counts for a service of `skep up`, where one restart policy covers servers and one-shots.
pub fn has_completed(task: &Task) -> bool {
    let may_be_stopped_by_engine = || was_interrupted(task) || was_healthy(task);
    state(task) == TaskState::Complete as i32
        && !(is_of_compose_service(task) && may_be_stopped_by_engine())
}

/// Returns whether an ended task that may be restarted had passed its health check. Such a task
/// counts as running only from then on, so a one-shot with a server's check has no run time.
fn was_healthy(task: &Task) -> bool {
    // Settings without a command are those that `skep up` gives the check of the image.
    let is_checked = |spec: &TaskSpec| {
        health_check(spec).is_some_and(|check| check.test.first().is_none_or(|kind| kind != "NONE"))
    };
    task.spec.as_deref().is_some_and(|spec| is_checked(spec) && !runs_once(spec))
        && run_time(task, status_time(task)) >= SERVER_RUN_TIME_MIN
}

fn health_check(spec: &TaskSpec) -> Option<&HealthConfig> {
    spec.container()?.healthcheck.as_ref()
}

fn runs_once(spec: &TaskSpec) -> bool {
    spec.restart.iter().any(|policy| policy.condition() == RestartCondition::None)
}

/// Returns whether the task is a one-shot that has done its work: it has completed, `skep up`
/// deployed its service, and its restart condition is not `any`.
pub fn has_finished(task: &Task) -> bool {
    let policy = task.spec.as_ref().and_then(|spec| spec.restart.as_ref());
    has_completed(task)
        && is_of_compose_service(task)
        && policy.is_some_and(|policy| policy.condition() != RestartCondition::Any)
}

/// Whether a task of `skep up` has exited with code 0 although it is a server, as after
/// `docker stop`. The next deployment starts it again. A server has ports or a health check, or has
/// run for a while without `restart: "no"`.
pub fn is_stopped_server(task: &Task) -> bool {
    let Some(spec) = task.spec.as_deref().filter(|_| has_finished(task)) else { return false };
    let has_ports = task.endpoint.as_ref().is_some_and(|endpoint| !endpoint.ports.is_empty())
        || task
            .service_annotations
            .iter()
            .any(|service| service.labels.contains_key(labels::HTTPS));
    let command = health_check(spec).and_then(|check| check.test.first());
    command.is_some_and(|kind| kind != "NONE")
        || has_ports
        || !runs_once(spec) && run_time(task, status_time(task)) >= SERVER_RUN_TIME_MIN
}

/// Whether a task of a one-shot of `skep up` has failed with an exit code of its own, and not
/// through a signal or its machine.
pub fn is_failed_one_shot(task: &Task) -> bool {
    /// Shells and engines report a signal as this number plus its own.
    const SIGNAL_CODES_FROM: i32 = 128;

    let code = match task.status.as_ref().and_then(|status| status.runtime_status.as_ref()) {
        Some(RuntimeStatus::Container(container)) => container.exit_code,
        _ => 0,
    };
    let service = task.service_annotations.as_ref();
    service.is_some_and(|service| service.labels.contains_key(labels::RUNS_ONCE))
        && has_exited(task)
        && (1..SIGNAL_CODES_FROM).contains(&code)
}

/// Whether the task has ended by itself although it should run, and its node is not the cause.
pub fn has_exited(task: &Task) -> bool {
    ended_by_itself(task) && !was_interrupted(task) && !has_finished(task)
}

/// Returns whether the task's end counts as a failure of its slot. Every exit (see `has_exited`)
/// does, except a successful one of a job, or one whose run time or restart delay is at least 10 s.
pub fn has_crashed(task: &Task) -> bool {
    let is_regular_run = || {
        task.job_iteration.is_some()
            || run_time(task, status_time(task)).max(restart_delay(task)) >= REGULAR_RUN_MIN
    };
    has_exited(task) && !(state(task) == TaskState::Complete as i32 && is_regular_run())
}

/// Returns when the task reached its state, by the manager's clock, or else by the worker's.
pub fn status_time(task: &Task) -> SystemTime {
    system_time(task.status.as_ref().and_then(|status| status.applied_at.or(status.timestamp)))
}

/// Returns when the task was created.
pub fn creation_time(task: &Task) -> SystemTime {
    system_time(task.meta.and_then(|meta| meta.created_at))
}

/// A stored time; the epoch if it is missing or invalid.
pub fn system_time(time: Option<Timestamp>) -> SystemTime {
    time.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Meta, TaskStatus};

    use super::*;

    fn task(state: TaskState, seconds: i64) -> Task {
        let applied_at = Some(Timestamp { seconds, nanos: 0 });
        Task {
            node_id: "n1".into(),
            meta: Some(Meta { created_at: Some(Timestamp::default()), ..Default::default() }),
            status: Some(TaskStatus { state: state.into(), applied_at, ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn a_time_that_is_far_ahead_counts_as_long_ago() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        for (time, seconds) in [(90, 10), (130, 0), (100_100, 100_000)] {
            assert_eq!(elapsed(at(time), at(100)).as_secs(), seconds, "{time}");
        }
    }

    #[test]
    fn an_ended_task_shows_how_long_it_ran_and_whether_it_crashed() {
        use TaskState::*;
        for (before, after, ended_at, was_node_away, seconds, is_crash) in [
            (Running, Failed, 70, false, 60, true),
            (Running, Failed, 70, true, 60, false),
            (Starting, Failed, 70, false, 0, true),
            (Running, Complete, 11, false, 1, true),
            (Running, Complete, 70, false, 60, false),
            (Running, Shutdown, 70, false, 70, false),
            (Ready, Shutdown, 70, false, 0, false),
        ] {
            let mut ended = task(after, ended_at);
            record(&task(before, 10), &mut ended, was_node_away);
            let found = (run_time(&ended, UNIX_EPOCH).as_secs(), has_crashed(&ended));
            assert_eq!(found, (seconds, is_crash), "{before:?} to {after:?} at {ended_at}");
        }
    }
}
