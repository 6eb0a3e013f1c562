//! The scheduler's decisions, and the transactions that write them.

use std::sync::Arc;

use skep_objects::task::{STOPPED_UNASSIGNED, is_attachment, is_wanted, state, status_error};
use skep_placement::{Admission, Question, admit, record, waits_for_data};
use skep_proto::{
    ids::{NodeId, TaskId},
    sticky::{pin, pinned_node},
    swarmkit::{GenericResource, Node, Service, Task, TaskState, TaskStatus, VolumeAttachment},
};
use skep_records::{RecordError, blocked};
use skep_store::{Object, StoreError, Tx};

use crate::{
    log_limit,
    placement::{node_accepts_attachments, node_accepts_tasks},
    volumes::claim,
};

/// SwarmKit's words for a task that the scheduler found a node for.
pub const ASSIGNED: &str = "scheduler assigned task to node";
/// SwarmKit's words for a task that came with its node.
pub const CONFIRMED: &str = "scheduler confirmed task can run on preassigned node";

/// One change of one task.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Assigns the task to a node.
    Assign {
        /// The task.
        task: TaskId,
        /// The node.
        node: NodeId,
        /// The version of the node object that this was decided on.
        node_version: u64,
        /// The generic resources that it gets.
        claimed: Vec<GenericResource>,
        /// The cluster volumes that it gets.
        volumes: Vec<VolumeAttachment>,
        /// The task came with its node.
        preassigned: bool,
    },
    /// The task stays pending, for this reason.
    Wait {
        /// The task.
        task: TaskId,
        /// Becomes its status' error.
        text: Arc<str>,
    },
    /// The task is no longer wanted and never ran.
    Stop {
        /// The task.
        task: TaskId,
    },
}

/// The result of a decision that was still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The decision was written to the store.
    Written,
    /// The task was pinned to another node instead, which has its data.
    Pinned,
    /// The task stays pending instead: it is blocked, or cannot have its data now.
    Held,
}

/// Why a decision was not written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The task or the node has changed since the decision.
    #[error("task {0} or its node has changed meanwhile")]
    Stale(TaskId),
    /// The store's own refusal.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The node of a sticky slot was not recorded.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl Decision {
    /// Returns the task that the decision concerns.
    pub fn task(&self) -> TaskId {
        match self {
            Decision::Assign { task, .. }
            | Decision::Wait { task, .. }
            | Decision::Stop { task } => *task,
        }
    }

    /// Writes the decision to the store, unless it has become stale.
    pub fn write(&self, tx: &mut Tx) -> Result<Outcome, WriteError> {
        let id = self.task();
        let stale = || WriteError::Stale(id);
        let task = tx.get::<Task>(&id).filter(|task| is_pending(task)).ok_or_else(stale)?;
        let timestamp = Some(tx.now());

        match self {
            Decision::Assign { node, node_version, claimed, volumes, preassigned, .. } => {
                // The task and the node must still be as they were when the decision was made.
                let given = task.node_id == node.as_str();
                if !is_wanted(task) || given != *preassigned || (!given && !task.node_id.is_empty())
                {
                    return Err(stale());
                }
                let accepts =
                    if is_attachment(task) { node_accepts_attachments } else { node_accepts_tasks };
                let unchanged = tx
                    .get::<Node>(node)
                    .is_some_and(|node| version_of(node) == *node_version && accepts(node));
                if !unchanged
                    || pinned_node(task).is_some_and(|pinned| pinned != *node)
                    || !claim::is_possible(tx, task, *node, volumes)
                {
                    return Err(stale());
                }

                // The task may still have to wait, or be pinned to the node that has its data.
                let task = task.clone();
                if let Some(reason) = blocked::reason(tx, &task) {
                    explain_wait(tx, id, &reason)?;
                    return Ok(Outcome::Held);
                }
                let outcome = claim_data(tx, id, &task, *node)?;
                if outcome != Outcome::Written {
                    return Ok(outcome);
                }

                claim::request(tx, &task, *node, volumes)?;
                let message = if *preassigned { CONFIRMED } else { ASSIGNED };
                let log_driver =
                    tx.get::<Node>(node).and_then(|node| log_limit::default_driver(node));
                tx.modify::<Task>(&id, |task| {
                    node.as_str().clone_into(&mut task.node_id);
                    task.assigned_generic_resources.clone_from(claimed);
                    task.volumes.clone_from(volumes);
                    task.log_driver = task.log_driver.take().or(log_driver);
                    Question::finish_all(task, *node);
                    task.status = Some(TaskStatus {
                        state: TaskState::Assigned.into(),
                        timestamp,
                        message: message.to_owned(),
                        ..Default::default()
                    });
                })?;
            }
            Decision::Wait { text, .. } => explain_wait(tx, id, text)?,
            Decision::Stop { .. } => {
                if is_wanted(task) {
                    return Err(stale());
                }
                tx.modify::<Task>(&id, |task| {
                    task.status = Some(TaskStatus {
                        state: TaskState::Shutdown.into(),
                        timestamp,
                        message: STOPPED_UNASSIGNED.to_owned(),
                        ..Default::default()
                    });
                })?;
            }
        }
        Ok(Outcome::Written)
    }
}

/// Records that the task's data is on this node, unless it is elsewhere or locked.
fn claim_data(tx: &mut Tx, id: TaskId, task: &Task, node: NodeId) -> Result<Outcome, WriteError> {
    // The task of a removed service is about to be removed too.
    let service = tx.get_text::<Service>(&task.service_id).cloned().unwrap_or_default();
    let now = tx.now();
    match admit(tx, &service, task, node, now) {
        Ok(Admission::Assign) => {
            record::assignment(tx, &service, task, node)?;
            return Ok(Outcome::Written);
        }
        Ok(Admission::Elsewhere(other)) => {
            tx.modify::<Task>(&id, |task| pin(task, Some(other)))?;
            return Ok(Outcome::Pinned);
        }
        Ok(Admission::Ask(question)) => {
            tx.modify::<Task>(&id, |task| question.ask(task, node, now))?;
        }
        Ok(Admission::Asked) => {}
        Err(wait) => explain_wait(tx, id, &wait.to_string())?,
    }
    Ok(Outcome::Held)
}

/// Writes into the status of a wanted task why it is pending, unless it says that already.
fn explain_wait(tx: &mut Tx, id: TaskId, text: &str) -> Result<(), StoreError> {
    let timestamp = Some(tx.now());
    if tx.get::<Task>(&id).is_some_and(|task| is_wanted(task) && status_error(task) != text) {
        tx.modify::<Task>(&id, |task| {
            let status = task.status.get_or_insert_default();
            status.timestamp = timestamp;
            text.clone_into(&mut status.err);
        })?;
    }
    Ok(())
}

/// Returns whether a wanted task waits for something other than a suitable node: its data is
/// missing, or its status says that it is not allowed.
pub fn is_held(task: &Task) -> bool {
    is_wanted(task)
        && (waits_for_data(task) || status_error(task).starts_with(blocked::NOT_ALLOWED))
}

/// Returns the version of a stored node object.
pub fn version_of(node: &Node) -> u64 {
    node.meta().and_then(|meta| meta.version).map_or(0, |version| version.index)
}

fn is_pending(task: &Task) -> bool {
    state(task) == i32::from(TaskState::Pending)
}
