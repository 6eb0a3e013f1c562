//! A task as its engine gets it. Pure.
//!
//! An engine cancels its current step when it accepts a changed task. If that step is the start,
//! it skips the health check and never publishes the task's name. So there is one rule:
//!
//! **An engine starts a task only in its final form: as it is stored, without the labels that can
//! change.** A task with [`additions`] gets them while its container is created, and waits in READY
//! for its final form. The stored status may lag, because the engine cannot start before that.
//!
//! Stock managers send all labels, and nothing records which form an engine has. But an engine
//! ignores a task whose desired state is lower than the one that it knows, and STARTING, RUNNING
//! and COMPLETE all start a task. [`start_state`] chooses among them so that the engine keeps the
//! form in which it began the start.

use skep_objects::task::{is_alive, state};
use skep_proto::{
    leaving::{awaits_direct_stop, is_leaving},
    moves::MOVED_LABEL,
    sticky::PINNED_LABEL,
    swarmkit::{Annotations, Task, TaskState},
};
use skep_store::Tables;

use super::additions;

/// The labels that never change once a task has a node. Engines do not need them, but other
/// managers send them too. A change of this list changes running tasks in an upgrade.
const CONSTANT_LABELS: [&str; 5] =
    [MOVED_LABEL, PINNED_LABEL, "skep.failures", "skep.restarts", "skep.starting-since"];

/// The state that an assignment stream keeps for a task that it has sent.
#[derive(Debug, Default)]
pub struct SentTask {
    /// The version that was sent last.
    pub version: u64,
    /// The desired state that starts it. It is chosen once, because a higher one is a change too.
    start_state: Option<TaskState>,
}

/// One version of a task, for its engine.
pub struct Update {
    pub task: Task,
    /// If the desired state was lowered, the task must be sent again when it reaches this state.
    pub resend_at: Option<TaskState>,
}

impl SentTask {
    /// Returns the form of the stored task to send to the node, and when to send it again.
    pub fn update(&mut self, tables: &Tables, stored: &Task, is_first_message: bool) -> Update {
        let mut task = final_form(stored);
        let has_additions = state(stored) < TaskState::Ready as i32 && additions::apply_to(stored);
        if has_additions {
            additions::add(tables, &mut task);
        }
        if !is_about_to_run(stored) {
            return Update { task, resend_at: None };
        }
        let start = *self.start_state.get_or_insert_with(|| start_state(stored, is_first_message));
        let desired = if has_additions { TaskState::Ready } else { start };
        task.set_desired_state(desired);
        let resend_at = match desired {
            TaskState::Ready => Some(TaskState::Ready),
            // An engine does not watch a container that is beyond its desired state.
            TaskState::Starting => Some(TaskState::Running),
            _ => None,
        };
        Update { task, resend_at }
    }
}

/// Returns the task without the labels that can change. A task that is leaving, or that its daemon
/// stops, gets the desired state `Running`, so that the engine leaves it alone.
pub fn final_form(stored: &Task) -> Task {
    let mut task = stored.clone();
    if let Some(annotations) = &mut task.annotations {
        annotations.labels.retain(|name, _| is_constant(name));
    }
    task.annotations.take_if(|annotations| *annotations == Annotations::default());
    if is_leaving(stored) || awaits_direct_stop(stored) {
        task.set_desired_state(TaskState::Running);
    }
    task
}

/// Whether the engine waits for another message when it has prepared the task.
pub fn waits_when_ready(task: &Task) -> bool {
    task.desired_state <= TaskState::Ready as i32 || additions::apply_to(task)
}

fn is_constant(label: &str) -> bool {
    CONSTANT_LABELS.contains(&label)
}

fn is_about_to_run(task: &Task) -> bool {
    is_alive(task)
        && task.desired_state >= TaskState::Running as i32
        && state(task) < TaskState::Running as i32
}

/// Returns the desired state with which a stream tells the engine to start the task.
fn start_state(task: &Task, is_first_message: bool) -> TaskState {
    // An earlier leader has started it, in a form that is not known.
    if state(task) == TaskState::Starting as i32 {
        return TaskState::Starting;
    }
    let has_other_form = has_other_form(task);
    if is_first_message {
        // An earlier leader may have told the engine to start it.
        return if has_other_form { TaskState::Starting } else { task.desired_state() };
    }
    // A later leader may send another form, with RUNNING. When a stock manager becomes the leader,
    // it also gives the networks in all tasks a new version.
    if has_other_form || !task.networks.is_empty() {
        return TaskState::Complete;
    }
    task.desired_state()
}

/// Whether a stock manager would send the stored task differently.
fn has_other_form(task: &Task) -> bool {
    let mut labels = task.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    labels.any(|name| !is_constant(name))
}
