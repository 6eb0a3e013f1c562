//! Moves of running tasks to other nodes: labels of nodes, tasks and services. Managers and clients
//! use the same.
//!
//! A node that is being emptied is paused and has [`DRAIN_LABEL`]. A task that is to move has
//! [`MOVE_LABEL`], and the task that replaces it has [`MOVED_LABEL`]. Stock managers keep the
//! labels and do nothing about them.

use std::{collections::BTreeMap, fmt, str::FromStr};

use prost_types::Timestamp;

use crate::{
    ids::NodeId,
    swarmkit::{Annotations, Node, Task, node_spec::Availability},
};

/// Label of a node that is being emptied: a [`Drain`].
pub const DRAIN_LABEL: &str = "skep.drain";
/// Label of a task that is to be replaced on another node: a [`TaskMove`].
pub const MOVE_LABEL: &str = "skep.move";
/// Label of a task whose move to rebalance was cancelled. The orchestrator removes it together with
/// [`MOVE_LABEL`].
pub const MOVE_CANCELLED_LABEL: &str = "skep.move-cancelled";
/// Label of a task that replaces one with [`MOVE_LABEL`]: a [`TaskMove`].
pub const MOVED_LABEL: &str = "skep.moved";
/// Label of a service: how many of its tasks may be away at a time because they move, as a number
/// or a share.
pub const MAX_UNAVAILABLE_LABEL: &str = "skep.max-unavailable";
/// Label of a service: when its tasks are spread evenly again without a request. The only value is
/// [`REBALANCE_ON_RETURN`].
pub const REBALANCE_LABEL: &str = "skep.rebalance";
/// The value that rebalances a service when a node has come back and stayed up.
pub const REBALANCE_ON_RETURN: &str = "on-return";

/// The action for a node that still has tasks at the deadline of its drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AtDeadline {
    /// The node is drained: all its tasks are replaced at once.
    #[default]
    Drain,
    /// The node becomes active again.
    Activate,
}

/// The options of a node's drain.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Drain {
    /// The time by which the node's tasks must have moved.
    pub deadline: Option<Timestamp>,
    /// The action at the deadline.
    pub at_deadline: AtDeadline,
    /// The most of its tasks that move at a time.
    pub max_parallel: Option<u32>,
}

impl Drain {
    /// Returns how the node is being drained, or `None` if it is not. Any availability other than
    /// `pause` ends the drain.
    pub fn of(node: &Node) -> Option<Drain> {
        let spec = node.spec.as_ref().filter(|s| s.availability() == Availability::Pause)?;
        spec.annotations.as_ref()?.labels.get(DRAIN_LABEL).map(|text| Drain::read(text))
    }

    /// Skips what it cannot read: a later version may write more.
    fn read(text: &str) -> Drain {
        let mut drain = Drain::default();
        for (key, value) in text.split(',').filter_map(|part| part.split_once('=')) {
            match (key, value) {
                ("deadline", value) => drain.deadline = value.parse().ok(),
                ("at-deadline", "activate") => drain.at_deadline = AtDeadline::Activate,
                ("max-parallel", value) => {
                    drain.max_parallel = value.parse().ok().filter(|n| *n > 0);
                }
                _ => {}
            }
        }
        drain
    }
}

/// The value of [`DRAIN_LABEL`].
impl fmt::Display for Drain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.at_deadline {
            AtDeadline::Drain => "drain",
            AtDeadline::Activate => "activate",
        };
        write!(f, "at-deadline={action}")?;
        if let Some(deadline) = &self.deadline {
            write!(f, ",deadline={deadline}")?;
        }
        if let Some(count) = self.max_parallel {
            write!(f, ",max-parallel={count}")?;
        }
        Ok(())
    }
}

/// Why a task moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    /// The task's node is being drained.
    Drain,
    /// The tasks are spread evenly again.
    Rebalance,
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MoveReason::Drain => "drain",
            MoveReason::Rebalance => "rebalance",
        })
    }
}

/// The move of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskMove {
    /// Why the task moves.
    pub reason: MoveReason,
    /// The node that it leaves.
    pub from: NodeId,
    /// The node that is best for the new task, if that was planned.
    pub to: Option<NodeId>,
}

impl TaskMove {
    /// Returns the move that is planned for the task, or `None` if it stays.
    pub fn planned(task: &Task) -> Option<TaskMove> {
        read(task.annotations.as_ref(), MOVE_LABEL)
    }

    /// Returns the move that the task was created for.
    pub fn made(task: &Task) -> Option<TaskMove> {
        read(task.annotations.as_ref(), MOVED_LABEL)
    }
}

fn read(annotations: Option<&Annotations>, label: &str) -> Option<TaskMove> {
    let labels: &BTreeMap<String, String> = &annotations?.labels;
    labels.get(label)?.parse().ok()
}

/// The value of [`MOVE_LABEL`] and [`MOVED_LABEL`].
impl fmt::Display for TaskMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},from={}", self.reason, self.from)?;
        match &self.to {
            Some(to) => write!(f, ",to={to}"),
            None => Ok(()),
        }
    }
}

/// A text that is no [`TaskMove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a move of a task: expected REASON,from=NODE")]
pub struct InvalidTaskMove;

impl FromStr for TaskMove {
    type Err = InvalidTaskMove;

    fn from_str(text: &str) -> Result<TaskMove, InvalidTaskMove> {
        let mut parts = text.split(',');
        let reason = match parts.next() {
            Some("drain") => MoveReason::Drain,
            Some("rebalance") => MoveReason::Rebalance,
            _ => return Err(InvalidTaskMove),
        };
        let (mut from, mut to) = (None, None);
        for part in parts {
            match part.split_once('=') {
                Some(("from", node)) => from = node.parse().ok(),
                Some(("to", node)) => to = node.parse().ok(),
                _ => {}
            }
        }
        Ok(TaskMove { reason, from: from.ok_or(InvalidTaskMove)?, to })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let deadline = Some(Timestamp { seconds: 1_800_000_000, nanos: 0 });
        for drain in [
            Drain::default(),
            Drain { deadline, at_deadline: AtDeadline::Activate, max_parallel: Some(4) },
            Drain { deadline, ..Drain::default() },
        ] {
            assert_eq!(Drain::read(&drain.to_string()), drain, "{drain}");
        }
        let from = "n1".parse().unwrap();
        for to in [None, Some("n2".parse().unwrap())] {
            let task_move = TaskMove { reason: MoveReason::Rebalance, from, to };
            assert_eq!(task_move.to_string().parse(), Ok(task_move));
        }
        for text in ["", "drain", "from=n1", "drain,from=", "other,from=n1"] {
            assert_eq!(text.parse::<TaskMove>(), Err(InvalidTaskMove), "{text:?}");
        }
    }

    #[test]
    fn only_a_paused_node_with_the_label_is_being_emptied() {
        let node = |availability: Availability, label: Option<&str>| {
            let mut node = Node::default();
            let spec = node.spec.get_or_insert_default();
            spec.set_availability(availability);
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.extend(label.map(|label| (DRAIN_LABEL.to_owned(), label.to_owned())));
            node
        };
        assert_eq!(Drain::of(&node(Availability::Pause, None)), None);
        for (label, max_parallel) in [("", None), ("max-parallel=3,later=x", Some(3)), ("?", None)]
        {
            let drain = Drain { max_parallel, ..Drain::default() };
            assert_eq!(Drain::of(&node(Availability::Pause, Some(label))), Some(drain), "{label}");
            for availability in [Availability::Active, Availability::Drain] {
                assert_eq!(Drain::of(&node(availability, Some(label))), None);
            }
        }
    }
}
