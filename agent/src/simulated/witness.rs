//! The [`Witness`] trait: observes simulated nodes, for measurements and tests.

use skep_proto::swarmkit::{Node, TaskState, update_task_status_request::TaskStatusUpdate};

use super::{node::SimulatedNode, task::TaskInfo};
use crate::executor::Assignments;

/// Observes the assignments and task states of simulated nodes. Called from many threads, but one
/// at a time per node. Must not block.
pub trait Witness: Send + Sync + 'static {
    /// A session has started.
    fn registered(&self, node: &SimulatedNode, session_id: &str) {
        let _ = (node, session_id);
    }

    /// Notes that a session message has arrived. A leader sends one when it opens or resumes the
    /// session.
    fn session_message_received(&self, node: &SimulatedNode) {
        let _ = node;
    }

    /// Receives the stored node, as the managers have sent it, whenever it has changed.
    fn configured(&self, node: &SimulatedNode, stored: &Node) {
        let _ = (node, stored);
    }

    /// New assignments, before the node acts on them.
    fn assigned(&self, node: &SimulatedNode, assignments: &Assignments) {
        let _ = (node, assignments);
    }

    /// A task has entered a state. It may have passed through others since the last call.
    fn entered(&self, node: &SimulatedNode, task: &TaskInfo, state: TaskState) {
        let _ = (node, task, state);
    }

    /// A task was removed before it had ended. It stops without a report.
    fn dropped(&self, node: &SimulatedNode, task: &TaskInfo, state: TaskState) {
        let _ = (node, task, state);
    }

    /// A task is gone because its node crashed.
    fn lost(&self, node: &SimulatedNode, task: &TaskInfo) {
        let _ = (node, task);
    }

    /// A manager has received these statuses.
    fn acknowledged(&self, node: &SimulatedNode, updates: &[TaskStatusUpdate]) {
        let _ = (node, updates);
    }

    /// A manager has answered a heartbeat.
    fn heartbeat_answered(&self, node: &SimulatedNode) {
        let _ = node;
    }
}

/// Observes nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Nobody;

impl Witness for Nobody {}
