//! Tasks that are leaving: clients see that they are to stop, and their engines are not told yet.

use crate::swarmkit::{Task, TaskState};

/// Label of a task that is leaving. The value is the delay. The orchestrator removes the label when
/// that is over.
pub const LEAVING_LABEL: &str = "skep.leaving";

/// Returns the drain delay of a task that is leaving, or `None` for other tasks.
pub fn delay(task: &Task) -> Option<&str> {
    if task.desired_state <= TaskState::Complete as i32 {
        return None;
    }
    let runs = task.status.as_ref()?.state() == TaskState::Running;
    task.annotations.as_ref()?.labels.get(LEAVING_LABEL).filter(|_| runs).map(String::as_str)
}

/// Returns whether the task is in its drain delay: it is meant to stop, but still runs and has the
/// leaving label.
pub fn is_leaving(task: &Task) -> bool {
    delay(task).is_some()
}

/// Label of a task whose container the node's daemon stops. Its engine would first wait for seconds
/// while traffic moves to other replicas, and this task has none.
pub const DIRECT_STOP_LABEL: &str = "skep.direct-stop";

/// Whether the task is meant to stop, and has the label for a direct stop. It may have ended.
pub fn has_direct_stop(task: &Task) -> bool {
    task.desired_state > TaskState::Complete as i32
        && task.annotations.as_ref().is_some_and(|all| all.labels.contains_key(DIRECT_STOP_LABEL))
}

/// Whether the task runs, and its daemon is to stop it now or after the drain delay.
pub fn awaits_direct_stop(task: &Task) -> bool {
    has_direct_stop(task) && task.status.as_ref().is_some_and(|it| it.state() == TaskState::Running)
}
