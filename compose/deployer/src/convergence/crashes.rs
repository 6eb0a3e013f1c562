//! How long a task is watched whose predecessor has crashed.
//!
//! A revision that crashes a little later than the monitor time passes each watch of that length.
//! Once that has happened, the next task of the same spec must last longer.

use std::time::Duration;

use skep_objects::task::{
    created_at,
    task_end::{has_crashed, run_time, status_time, system_time},
};
use skep_proto::swarmkit::{Service, Task};

use super::has_failed;

/// A crash after a longer run says little about the next task, which nobody would wait for.
const SHORT_RUN_MAX: Duration = Duration::from_secs(30);

/// Twice the run of the last task that has crashed, among `of_spec`: those of the slot and spec of
/// `running`. Zero if that task had already run so long when the service was last written.
pub fn watch_time<'t>(
    service: &Service,
    running: &Task,
    of_spec: impl Iterator<Item = &'t Task>,
) -> Duration {
    // A short run that ends with code 0 may be the way in which the service works.
    let crashed = of_spec.filter(|task| has_failed(task) && has_crashed(task));
    let crashed = crashed.max_by_key(|task| created_at(task));
    let run = crashed.map(|task| run_time(task, status_time(task)));
    let needed = 2 * run.filter(|run| *run <= SHORT_RUN_MAX).unwrap_or_default();
    let written_at = system_time(service.meta.and_then(|meta| meta.updated_at));
    let has_lasted = written_at.duration_since(status_time(running)).is_ok_and(|ran| ran >= needed);
    if has_lasted { Duration::ZERO } else { needed }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use skep_objects::task::task_end::record;
    use skep_proto::swarmkit::{Meta, TaskState, TaskStatus};

    use super::*;

    fn task(state: TaskState, seconds: u64) -> Task {
        let timestamp = Some((UNIX_EPOCH + Duration::from_secs(seconds)).into());
        let status = TaskStatus { state: state.into(), timestamp, ..Default::default() };
        Task { status: Some(status), ..Default::default() }
    }

    #[test]
    fn a_task_must_last_twice_as_long_as_one_that_has_crashed_early() {
        for (end, run, written_at, expected) in [
            (TaskState::Failed, 8, 0, 16),
            (TaskState::Failed, 8, 115, 16),
            (TaskState::Failed, 8, 116, 0),
            (TaskState::Failed, 30, 0, 60),
            (TaskState::Failed, 31, 0, 0),
            (TaskState::Complete, 8, 0, 0),
            (TaskState::Shutdown, 8, 0, 0),
        ] {
            let mut ended = task(end, run);
            record(&task(TaskState::Running, 0), &mut ended, false);
            let updated_at = Some((UNIX_EPOCH + Duration::from_secs(written_at)).into());
            let meta = Some(Meta { updated_at, ..Default::default() });
            let service = Service { meta, ..Default::default() };
            let watched =
                watch_time(&service, &task(TaskState::Running, 100), [&ended].into_iter());
            assert_eq!(watched.as_secs(), expected, "{end:?} after {run} s, {written_at}");
        }
    }
}
