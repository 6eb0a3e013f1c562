//! Tasks: observed state, desired state, and what the two mean together.

pub mod containers;
pub mod engine_fields;
pub mod holder;
pub mod host_names;
pub mod slot_failures;
pub mod stop_time;
pub mod strays;
pub mod successor;
pub mod task_end;
pub mod task_source;

use std::time::Duration;

use skep_proto::{
    ids::TaskId,
    prost_types::Timestamp,
    swarmkit::{
        Annotations, NetworkAttachmentConfig, NetworkAttachmentSpec, Node, Task, TaskSpec,
        TaskState, TaskStatus, task_spec::Runtime, task_status::RuntimeStatus,
    },
};
use skep_store::Tables;

/// Status message of a new task, as in SwarmKit.
pub const CREATED: &str = "created";
/// Status message of a task that was stopped before it had a node.
pub const STOPPED_UNASSIGNED: &str = "task was stopped before it was assigned to a node";
/// Status message of a task that the constraint enforcer rejected, as in SwarmKit.
pub const REJECTED_BY_CONSTRAINT_ENFORCER: &str = "task rejected by constraint enforcer";
/// Status message of a task that the volume enforcer of a stock leader rejected.
const REJECTED_BY_VOLUME_ENFORCER: &str = "task rejected by volume enforcer";

/// The exit code that an engine reports for a running container when it stops waiting for it.
const UNKNOWN_EXIT_CODE: i32 = -1;

/// Restart delay if the policy has none (SwarmKit's default).
const RESTART_DELAY_DEFAULT: Duration = Duration::from_secs(5);

/// Returns the observed state as a number that can be compared. A task without a status is new.
#[inline]
pub fn state(task: &Task) -> i32 {
    task.status.as_ref().map_or(TaskState::New as i32, |status| status.state)
}

/// Returns the error in the task's status, or an empty string if there is none.
pub fn status_error(task: &Task) -> &str {
    task.status.as_ref().map_or("", |status| &status.err)
}

/// Whether a node's report changes the task. A task's state never goes back, so late reports of
/// earlier states do not. Nor does a new time alone: an engine sends a status again with the
/// current time when it is told to stop the task, and after its own restart.
pub fn is_new_status(task: &Task, reported: &TaskStatus) -> bool {
    fn unstamped(status: &TaskStatus) -> impl PartialEq {
        let TaskStatus {
            timestamp: _,
            state,
            message,
            err,
            port_status,
            runtime_status,
            applied_by: _,
            applied_at: _,
        } = status;
        (state, message, err, port_status, runtime_status)
    }
    let new = TaskStatus::default();
    let stored = task.status.as_ref().unwrap_or(&new);
    reported.state >= stored.state
        && unstamped(reported) != unstamped(stored)
        && !is_interrupted_wait(task, reported)
}

/// Whether the engine reports a running task only because its assignment has changed, as in the
/// upgrade from a release before 0.7. Such a report lacks the ports, which are still published.
fn is_interrupted_wait(task: &Task, reported: &TaskStatus) -> bool {
    let Some(RuntimeStatus::Container(container)) = &reported.runtime_status else { return false };
    let running = TaskState::Running as i32;
    let keeps_running = is_wanted(task) && state(task) == running && reported.state == running;
    keeps_running && container.exit_code == UNKNOWN_EXIT_CODE
}

/// Whether the task should run, now or later, or run to completion.
pub fn is_wanted(task: &Task) -> bool {
    task.desired_state <= TaskState::Complete as i32
}

/// Whether the task has reached a final state.
pub fn has_ended(task: &Task) -> bool {
    state(task) > TaskState::Running as i32
}

/// Whether the task has not ended and is not being stopped.
pub fn is_alive(task: &Task) -> bool {
    is_wanted(task) && !has_ended(task)
}

/// Whether a worker has the task and has not reported its end.
pub fn is_on_worker(task: &Task) -> bool {
    (TaskState::Assigned as i32..=TaskState::Running as i32).contains(&state(task))
}

/// Whether the task's node is down or silent, so that the task's last report says nothing.
pub fn is_on_lost_node(tables: &Tables, task: &Task) -> bool {
    tables.get_text::<Node>(&task.node_id).is_some_and(|node| crate::node::is_lost(node))
}

/// Whether the task belongs to a run of a job.
pub fn is_of_job(task: &Task) -> bool {
    task.job_iteration.is_some()
}

/// Whether the task has ended and its service still needs it. Tasks of jobs are expected to
/// complete.
pub fn has_failed(task: &Task) -> bool {
    has_ended(task) && !(is_of_job(task) && state(task) == TaskState::Complete as i32)
}

/// Whether the task ended by itself: it completed, failed, or its worker could not run it. False if
/// the cluster ended it: it was shut down, orphaned with its node, or rejected by an enforcer.
pub fn ended_by_itself(task: &Task) -> bool {
    let by_enforcer = || {
        let message = task.status.as_ref().map_or("", |status| status.message.as_str());
        [REJECTED_BY_CONSTRAINT_ENFORCER, REJECTED_BY_VOLUME_ENFORCER].contains(&message)
    };
    match TaskState::try_from(state(task)) {
        Ok(TaskState::Complete | TaskState::Failed) => true,
        Ok(TaskState::Rejected) => !by_enforcer(),
        _ => false,
    }
}

/// Whether the task represents a standalone container that is attached to a network.
pub fn is_attachment(task: &Task) -> bool {
    let runtime = task.spec.as_ref().and_then(|spec| spec.runtime.as_ref());
    matches!(runtime, Some(Runtime::Attachment(_)))
}

/// Builds a new task that gives one container of a node an address in a network.
pub fn attachment(
    id: String,
    node_id: String,
    config: NetworkAttachmentConfig,
    container_id: String,
    now: Timestamp,
) -> Task {
    let networks = vec![NetworkAttachmentConfig {
        target: config.target,
        addresses: config.addresses,
        ..Default::default()
    }];
    let runtime = Some(Runtime::Attachment(NetworkAttachmentSpec { container_id }));
    Task {
        id,
        node_id,
        spec: Some(TaskSpec { runtime, networks, ..Default::default() }.into()),
        status: Some(TaskStatus {
            state: TaskState::New.into(),
            timestamp: Some(now),
            message: CREATED.to_owned(),
            ..Default::default()
        }),
        desired_state: TaskState::Running.into(),
        annotations: Some(Annotations::default()),
        service_annotations: Some(Annotations::default()),
        ..Default::default()
    }
}

/// Parses the task's ID. Every stored task has a valid one.
pub fn id(task: &Task) -> Option<TaskId> {
    task.id.parse().ok()
}

/// Returns the task's creation time as a sort key.
pub fn created_at(task: &Task) -> (i64, i32) {
    let created = task.meta.as_ref().and_then(|meta| meta.created_at);
    created.map_or((0, 0), |at| (at.seconds, at.nanos))
}

/// Returns the value of one of the task's own labels.
pub fn label<'t>(task: &'t Task, name: &str) -> Option<&'t str> {
    task.annotations.as_ref()?.labels.get(name).map(String::as_str)
}

/// Returns how long the replacement of this task waits before it starts.
pub fn restart_delay(task: &Task) -> Duration {
    let delay = task.spec.as_ref().and_then(|spec| spec.restart.as_ref()?.delay);
    delay.map_or(RESTART_DELAY_DEFAULT, |delay| delay.try_into().unwrap_or_default())
}
