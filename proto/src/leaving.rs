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
