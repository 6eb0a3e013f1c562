//! Stray containers: those of tasks that run although they should not.
//!
//! An engine starts the container of a task once, and ignores it after its first exit. But
//! `docker restart` and `docker start` run it again, without its DNS names and beside the next
//! task.

use skep_proto::swarmkit::{Task, TaskState, TaskStatus};

use crate::task::{is_wanted, state, stop_time::was_killed};

/// The status message of a task whose stray container was stopped.
const STARTED_BY_HAND: &str = "replaced, because its container was started by hand";
/// The engine keeps no grace period with the container of a task.
const KILLED_BY_HAND: &str =
    "killed: Docker's own commands wait only 10s for a task; use 'skep restart'";

/// Whether an engine reports this state only when it is done with the container. The other final
/// states are also written by managers, and the engine then stops the container.
pub fn is_end_of_container(state: TaskState) -> bool {
    matches!(state, TaskState::Complete | TaskState::Shutdown | TaskState::Failed)
}

/// Whether a running container of the task is a stray.
pub fn is_stray(task: &Task, was_restarted: bool) -> bool {
    let ready = TaskState::Ready as i32;
    let is_waiting = task.desired_state <= ready && state(task) <= ready;
    let has_ended = task.status.as_ref().is_some_and(|status| is_end_of_container(status.state()));
    has_ended || is_waiting || was_restarted && is_wanted(task)
}

/// Returns the status of a task whose stray container was stopped. Whoever started that wants the
/// service to run, so the task counts as ended by the swarm: it is replaced under any restart
/// policy, and is no failure.
pub fn as_replaced(task: &Task) -> TaskStatus {
    let status = task.status.clone().unwrap_or_default();
    TaskStatus {
        state: TaskState::Shutdown.into(),
        message: STARTED_BY_HAND.into(),
        err: if was_killed(task, &status) { KILLED_BY_HAND.into() } else { String::new() },
        ..status
    }
}

/// Whether the task has the status of [`as_replaced`].
pub fn is_replaced(task: &Task) -> bool {
    task.status.as_ref().is_some_and(|status| status.message == STARTED_BY_HAND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_a_stray_unless_its_engine_runs_or_stops_it() {
        use TaskState::*;
        for (state, desired, was_restarted, expected) in [
            (Running, Running, false, false),
            (Running, Running, true, true),
            (Starting, Running, true, true),
            // The stored state lags behind the start.
            (Assigned, Running, false, false),
            (Ready, Running, false, false),
            (Ready, Ready, false, true),
            (Ready, Preparing, false, true),
            (Running, Shutdown, false, false),
            (Running, Shutdown, true, false),
            (Complete, Running, false, true),
            (Shutdown, Shutdown, false, true),
            (Failed, Shutdown, false, true),
            (Rejected, Shutdown, false, false),
            (Orphaned, Shutdown, false, false),
        ] {
            let status = Some(TaskStatus { state: state.into(), ..Default::default() });
            let task = Task { status, desired_state: desired.into(), ..Default::default() };
            let case = format!("{state:?} {desired:?} {was_restarted}");
            assert_eq!(is_stray(&task, was_restarted), expected, "{case}");
        }
    }
}
