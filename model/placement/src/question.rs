//! The questions that the leader must ask nodes before a task is assigned. Their last reports are
//! not enough: a volume or a path may have been removed since. Each question is kept in a label of
//! the task, whose value goes through these steps:
//!
//! 1. `NODE`: the scheduler proposes this node, and holds the task.
//! 2. `NODE SECONDS RESULT`: the leader has answered. The scheduler looks at the task again, and
//!    returns to step 1 if it needs another node, or the answer is too old.
//! 3. The assigned task loses the label. It keeps `RESULT` if its node could not be asked.

use skep_objects::task::{label, state};
use skep_proto::{
    ids::NodeId,
    prost_types::Timestamp,
    swarmkit::{Task, TaskState},
};

use crate::{DataWait, WaitKind};

const CHECKED: &str = "checked";

/// A question about a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Which node has the task's host paths? The answer may name another node than the proposed
    /// one.
    Paths,
    /// Does the node have the data that the pins name? The answer is in the state of the pins.
    Volumes,
}

impl Question {
    /// Returns the node that the question or its answer names, until the task is assigned.
    pub fn node(self, task: &Task) -> Option<NodeId> {
        self.word(task, 0).filter(|_| !self.was_skipped(task))?.parse().ok()
    }

    /// Returns the proposed node while the task waits for an answer.
    pub fn open(self, task: &Task) -> Option<NodeId> {
        let is_open = match self {
            Question::Paths => {
                matches!(WaitKind::of(task), Some(WaitKind::CheckingPaths | WaitKind::MissingPath))
            }
            Question::Volumes => self.word(task, 1).is_none(),
        };
        self.node(task).filter(|_| is_open && state(task) == TaskState::Pending as i32)
    }

    /// Whether the task was assigned although its node could not be asked.
    pub fn was_skipped(self, task: &Task) -> bool {
        label(task, self.label()) == Some(self.skipped())
    }

    /// Step 1.
    pub fn ask(self, task: &mut Task, node: NodeId, now: Timestamp) {
        let wait = match self {
            Question::Paths => DataWait::CheckingPaths,
            Question::Volumes => DataWait::CheckingVolumes,
        };
        self.set(task, Some(node.to_string()));
        if !wait.is_shown_by(task) {
            wait.show_in(task);
            task.status.get_or_insert_default().timestamp = Some(now);
        }
    }

    /// Step 2. `is_checked` is false if the node could not be asked.
    pub fn answer(self, task: &mut Task, node: NodeId, is_checked: bool, now: Timestamp) {
        let result = if is_checked { CHECKED } else { self.skipped() };
        self.set(task, Some(format!("{node} {} {result}", now.seconds)));
        task.status.get_or_insert_default().err.clear();
    }

    /// Step 3, for all questions.
    pub fn finish_all(task: &mut Task, node: NodeId) {
        for question in [Question::Paths, Question::Volumes] {
            let result = question.is_skipped_on(task, node).then(|| question.skipped().to_owned());
            question.set(task, result);
        }
    }

    pub(crate) fn is_answered(self, task: &Task, node: NodeId, now: Timestamp) -> bool {
        // The answer about paths must outlast the question about volumes, which follows it.
        let valid_seconds = if self == Question::Paths { 60 } else { 5 };
        let answered_at = self.word(task, 1).and_then(|seconds| seconds.parse::<i64>().ok());
        answered_at.is_some_and(|seconds| seconds.abs_diff(now.seconds) <= valid_seconds)
            && self.node(task) == Some(node)
    }

    pub(crate) fn is_skipped_on(self, task: &Task, node: NodeId) -> bool {
        self.word(task, 2) == Some(self.skipped()) && self.node(task) == Some(node)
    }

    pub(crate) fn set(self, task: &mut Task, value: Option<String>) {
        if let Some(value) = value {
            task.annotations.get_or_insert_default().labels.insert(self.label().to_owned(), value);
        } else if let Some(annotations) = &mut task.annotations {
            annotations.labels.remove(self.label());
        }
    }

    fn word(self, task: &Task, index: usize) -> Option<&str> {
        label(task, self.label())?.split(' ').nth(index)
    }

    fn label(self) -> &'static str {
        if self == Question::Paths { "skep.path-check" } else { "skep.data-check" }
    }

    /// Returns the `RESULT` word for a node that could not be asked.
    fn skipped(self) -> &'static str {
        if self == Question::Paths { "unchecked" } else { "skipped" }
    }
}
