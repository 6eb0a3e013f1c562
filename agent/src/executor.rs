//! The [`Executor`] trait, which runs a node's tasks, and an implementation that rejects all tasks.

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use skep_proto::{
    ids::TaskId,
    swarmkit::{
        Assignment, AssignmentChange, EncryptionKey, LogMessage, LogSelector,
        LogSubscriptionOptions, Node, NodeDescription, Task, TaskState, TaskStatus,
        assignment::Item, assignment_change::AssignmentAction,
        update_task_status_request::TaskStatusUpdate,
    },
};

use crate::reports::Reporter;

/// The tasks, secrets and configs assigned to a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Assignments {
    /// The complete set. Anything else must be stopped.
    Complete(Vec<AssignmentChange>),
    /// Changes since the last set.
    Incremental(Vec<AssignmentChange>),
}

/// Runs tasks. The session calls one method at a time. They must not block: start the work, and
/// report its result later.
pub trait Executor: Send + Sync + 'static {
    /// Returns the node's description, without the TLS information, which the agent adds.
    fn describe(&self) -> NodeDescription;

    /// Receives the node object whenever it has changed.
    fn configure(&self, node: &Node) {
        let _ = node;
    }

    /// Receives the network keys, oldest first, whenever they have changed.
    fn set_network_keys(&self, keys: &[EncryptionKey]) {
        let _ = keys;
    }

    /// New assignments. Report task statuses to `reporter` at any time. The last status of each
    /// task is sent again after a new registration.
    fn assign(&self, assignments: Assignments, reporter: &Reporter);

    /// A session has started. All reported statuses are sent again.
    fn registered(&self, session_id: &str) {
        let _ = session_id;
    }

    /// Notes that a session message has arrived. A leader sends one when it opens or resumes the
    /// session.
    fn session_message_received(&self) {}

    /// A manager has received these reports.
    fn acknowledged(&self, updates: &[TaskStatusUpdate]) {
        let _ = updates;
    }

    /// A manager has answered a heartbeat.
    fn heartbeat_answered(&self) {}

    /// Streams the selected logs of this node's tasks. Without `follow`, the stream ends after the
    /// existing lines. With `follow`, it continues, including later tasks, until it is dropped.
    /// Each message names this node in its context.
    fn logs(
        &self,
        selector: &LogSelector,
        options: &LogSubscriptionOptions,
    ) -> BoxStream<'static, LogMessage> {
        let _ = (selector, options);
        stream::empty().boxed()
    }
}

/// An executor that rejects every task.
#[derive(Clone, Debug, Default)]
pub struct RejectingExecutor {
    description: NodeDescription,
}

impl RejectingExecutor {
    /// Creates one with this node description.
    pub fn new(description: NodeDescription) -> RejectingExecutor {
        RejectingExecutor { description }
    }
}

impl Executor for RejectingExecutor {
    fn describe(&self) -> NodeDescription {
        self.description.clone()
    }

    fn assign(&self, assignments: Assignments, reporter: &Reporter) {
        let (Assignments::Complete(changes) | Assignments::Incremental(changes)) = assignments;
        for change in &changes {
            if change.action() != AssignmentAction::Update {
                continue;
            }
            let Some(Assignment { item: Some(Item::Task(task)) }) = &change.assignment else {
                continue;
            };
            if let (Some(status), Ok(id)) = (refusal(task), task.id.parse::<TaskId>()) {
                reporter.report(id, status);
            }
        }
    }
}

/// Returns the final status for a task on a node that runs nothing, or `None` if the task has
/// already ended.
fn refusal(task: &Task) -> Option<TaskStatus> {
    let state = task.status.as_ref().map_or(0, |s| s.state);
    if state > TaskState::Running as i32 {
        return Option::None;
    }
    Some(if task.desired_state > TaskState::Running as i32 {
        let message = "it was never started".to_owned();
        TaskStatus { state: TaskState::Shutdown.into(), message, ..Default::default() }
    } else {
        TaskStatus {
            state: TaskState::Rejected.into(),
            message: "rejected".to_owned(),
            err: "this node runs no tasks".to_owned(),
            ..Default::default()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_runs_nothing_refuses_what_is_to_run_and_ends_what_is_to_end() {
        use TaskState::*;
        let table = [
            (Assigned, Running, Some(Rejected)),
            (Assigned, Shutdown, Some(Shutdown)),
            (Running, Remove, Some(Shutdown)),
            (Rejected, Running, Option::None),
            (Complete, Shutdown, Option::None),
        ];
        for (state, desired, expected) in table {
            let task = Task {
                status: Some(TaskStatus { state: state.into(), ..Default::default() }),
                desired_state: desired.into(),
                ..Default::default()
            };
            let found = refusal(&task).map(|status| status.state());
            assert_eq!(found, expected, "{state:?} {desired:?}");
        }
    }
}
