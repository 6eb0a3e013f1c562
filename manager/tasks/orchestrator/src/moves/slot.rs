//! The move of one slot.

use std::{sync::Arc, time::Duration};

use rand::Rng;
use skep_objects::{
    service::is_job,
    task::{id, is_alive, state},
};
use skep_placement::stays_on_node;
use skep_proto::{
    ids::NodeId,
    moves::{Drain, MOVE_CANCELLED_LABEL, MOVE_LABEL, MOVED_LABEL, MoveReason, TaskMove},
    swarmkit::{Task, TaskState},
};
use skep_store::Tables;

use super::policy::{MovePolicy, ServiceMoves};
use crate::{
    change::Change,
    cluster_volumes::must_stop_first,
    nodes::is_unavailable,
    restart::node_of,
    slot::{Decision, SlotState},
    unix_micros::UnixMicros,
};

/// How long a new task may wait for a node and for network addresses before the move is abandoned.
const START_WAIT: Duration = Duration::from_secs(10);
/// The interval between checks for whether the service can do without the old task.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state of a slot's move.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SlotMove<'a> {
    /// No task of the slot is moving.
    None,
    /// A move is planned for the slot's task.
    Planned(TaskMove),
    /// A new task is on its way, or came within the update delay.
    Begun {
        /// The node that the old task leaves.
        from: NodeId,
        /// The new task.
        new: &'a Arc<Task>,
    },
    /// The new task did not start, or the move was cancelled.
    Failed,
}

impl<'a> SlotMove<'a> {
    /// Determines the state of a slot's move from all its tasks, given oldest first.
    pub(crate) fn of(
        tables: &Tables,
        tasks: &[&'a Arc<Task>],
        delay: Duration,
        now: UnixMicros,
    ) -> SlotMove<'a> {
        let mut alive = tasks.iter().rev().filter(|task| is_alive(task));
        let new = alive.clone().find(|t| is_new(t)).copied();
        let old = alive.find_map(|task| Some((*task, TaskMove::planned(task)?)));

        match (old, new) {
            (Some((old, planned)), Some(new)) => {
                let overdue = !UnixMicros::created(new).is_recent(START_WAIT, now);
                let placed = state(new) > TaskState::Pending as i32;
                if (placed || !overdue) && is_called_for(tables, old, &planned) {
                    SlotMove::Begun { from: planned.from, new }
                } else {
                    SlotMove::Failed
                }
            }
            (Some((old, planned)), None) => {
                let tried = |task: &&Arc<Task>| {
                    is_new(task) && UnixMicros::created(task) >= updated_at(old)
                };
                if !tasks.iter().any(tried) && is_called_for(tables, old, &planned) {
                    SlotMove::Planned(planned)
                } else {
                    SlotMove::Failed
                }
            }
            (None, Some(new)) => {
                let since = new.status.as_ref().map(UnixMicros::of_status).unwrap_or_default();
                let runs = state(new) == TaskState::Running as i32;
                match TaskMove::made(new).filter(|_| !runs || since.is_recent(delay, now)) {
                    Some(made) => SlotMove::Begun { from: made.from, new },
                    None => SlotMove::None,
                }
            }
            (None, None) => SlotMove::None,
        }
    }
}

/// Returns whether the task was created by a move, and has no move planned itself.
fn is_new(task: &Task) -> bool {
    TaskMove::made(task).is_some() && TaskMove::planned(task).is_none()
}

/// Returns whether the reason for the move still holds: the node is still draining or unavailable,
/// or the rebalance was not cancelled. Returns false for a task that must stay on its node.
fn is_called_for(tables: &Tables, old: &Task, planned: &TaskMove) -> bool {
    if stays_on_node(tables, old) {
        return false;
    }
    let node = node_of(old, tables);
    match planned.reason {
        MoveReason::Drain => is_unavailable(node) || node.is_some_and(|n| Drain::of(n).is_some()),
        MoveReason::Rebalance => !is_cancelled(old),
    }
}

fn is_cancelled(task: &Task) -> bool {
    task.annotations
        .as_ref()
        .is_some_and(|annotations| annotations.labels.contains_key(MOVE_CANCELLED_LABEL))
}

/// Returns when the task was last updated.
pub(crate) fn updated_at(task: &Task) -> UnixMicros {
    task.meta.as_ref().and_then(|meta| meta.updated_at).unwrap_or_default().into()
}

impl SlotState<'_> {
    /// Begins to move the slot's only task. A task moves to rebalance only if it is marked, so that
    /// one that was replaced meanwhile stays.
    pub(super) fn begin_move(&self, reason: MoveReason, rng: &mut dyn Rng) -> Decision {
        let wanted = self.wanted();
        let mut decision = Decision { in_progress: wanted.len() > 1, ..Decision::default() };
        let [old] = wanted[..] else { return decision };
        let (Some(old_id), Ok(from)) = (id(old), old.node_id.parse()) else { return decision };
        let marked = TaskMove::planned(old);
        let planned = marked.unwrap_or(TaskMove { reason, from, to: None });
        if !is_alive(old)
            || is_job(self.service)
            || self.is_dirty(old)
            || !is_called_for(self.tables, old, &planned)
            || (marked.is_none() && reason == MoveReason::Rebalance)
        {
            return decision;
        }
        if marked.is_none() {
            let value = Some(planned.to_string());
            decision.changes.push(Change::Label(old_id, MOVE_LABEL, value));
        }
        let starts_first =
            MovePolicy::of(self.service).start_first && !must_stop_first(self.tables, old);
        let mut new = if starts_first { self.new_task_beside_old(rng) } else { self.new_task(rng) };
        let labels = &mut new.annotations.get_or_insert_default().labels;
        labels.insert(MOVED_LABEL.to_owned(), planned.to_string());
        if !starts_first {
            // Workers prepare it and wait. Managers that do not know moves never start it.
            new.desired_state = TaskState::Preparing.into();
        }
        decision.changes.push(Change::Create(Box::new(new)));
        decision.in_progress = true;
        decision
    }

    /// Whether a task whose move was cancelled still runs.
    pub(crate) fn has_withdrawn_move(&self) -> bool {
        self.tasks.iter().any(|task| {
            TaskMove::planned(task).is_some_and(|planned| {
                is_alive(task) && !is_called_for(self.tables, task, &planned)
            })
        })
    }

    /// Gives up a move: the task stays, and the new one is deleted or stopped.
    pub(crate) fn give_up_move(&self) -> Decision {
        let wanted = self.wanted();
        // The other task may be that of an update, which still has to replace this one.
        let mut decision = Decision { in_progress: wanted.len() > 1, ..Decision::default() };
        let old = wanted.iter().find(|task| TaskMove::planned(task).is_some());
        let Some((old, old_id)) = old.and_then(|old| Some((old, id(old)?))) else {
            return decision;
        };
        match wanted.iter().find(|task| is_new(task)) {
            Some(new) if state(new) <= TaskState::Pending as i32 => {
                decision.changes.extend(id(new).map(Change::Delete))
            }
            Some(new) if self.has_withdrawn_move() => decision.desire(new, TaskState::Shutdown),
            Some(_) => return Decision { in_progress: true, ..decision },
            None => {}
        }
        decision.changes.push(Change::Label(old_id, MOVE_LABEL, None));
        if is_cancelled(old) {
            decision.changes.push(Change::Label(old_id, MOVE_CANCELLED_LABEL, None));
        }
        decision
    }

    /// Whether the service can do without the old task of a move now. If not, asks again soon.
    pub(crate) fn may_stop_for_move(&self, decision: &mut Decision) -> bool {
        let service = ServiceMoves::of(self.tables, self.service, self.now.into());
        let may_stop = service.may_stop(self.at.slot).is_ok();
        if !may_stop {
            decision.again(UnixMicros::from(self.now).after(RECHECK_INTERVAL));
        }
        may_stop
    }
}
