//! Explains why tasks that are to move are still waiting. The answer is computed from a view of the
//! store, so every up-to-date manager gives the same one.

use std::{collections::BTreeMap, sync::Arc};

use skep_objects::{
    service::{cron::as_job, is_global, is_job},
    task::{ended_by_itself, is_alive, state},
};
use skep_placement::stays_on_node;
use skep_proto::{
    ids::ServiceId,
    moves::{Drain, MoveReason, TaskMove},
    prost_types::Timestamp,
    swarmkit::{Service, Task, TaskState},
};
use skep_store::Tables;

use super::{
    policy::{MovePolicy, MoveWait, ServiceMoves},
    slot::SlotMove,
};
use crate::{
    restart::node_of,
    task::{SlotId, slot_of, tasks_at},
    unix_micros::UnixMicros,
};

/// A task that is to move.
#[derive(Clone, Debug)]
pub struct MovingTask {
    /// Why the task moves.
    pub reason: MoveReason,
    /// Whether its new task exists.
    pub begun: bool,
    /// The reason why the task has not moved yet. `None` if no obstacle is known: the task moves
    /// soon, unless no other node is suitable.
    pub waits: Option<MoveWait>,
}

/// Answers questions about many tasks of one view.
pub struct MoveReport<'a> {
    tables: &'a Tables,
    now: UnixMicros,
    services: BTreeMap<ServiceId, ServiceMoves>,
}

impl<'a> MoveReport<'a> {
    /// Creates a report on the moves in these tables.
    pub fn new(tables: &'a Tables, now: Timestamp) -> MoveReport<'a> {
        MoveReport { tables, now: now.into(), services: BTreeMap::new() }
    }

    /// Returns the status of the task's move, or `None` if the task stays where it is.
    pub fn of(&mut self, task: &Task) -> Option<MovingTask> {
        let tables = self.tables;
        let service =
            &as_job(tables.get_text::<Service>(&task.service_id).filter(|_| is_alive(task))?);
        let planned = TaskMove::planned(task);
        let emptied = || node_of(task, tables).is_some_and(|node| Drain::of(node).is_some());
        let reason = match planned {
            Some(planned) => planned.reason,
            None if emptied() => MoveReason::Drain,
            None => return self.of_new(service, task),
        };

        // These kinds of task cannot simply be replaced on another node.
        let waits = |waits| Some(MovingTask { reason, begun: false, waits });
        if is_job(service) {
            return waits(Some(MoveWait::Job));
        }
        if is_global(service) {
            return waits(Some(MoveWait::Global));
        }
        if stays_on_node(tables, task) {
            return waits(Some(MoveWait::Sticky));
        }

        let at = SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? };
        let tasks = tasks_at(tables, at);
        let now = self.now;
        let moves = self
            .services
            .entry(at.service)
            .or_insert_with(|| ServiceMoves::of(tables, service, now));

        if let SlotMove::Begun { new, .. } =
            SlotMove::of(tables, &tasks, MovePolicy::of(service).delay, now)
        {
            let prepared = new.desired_state == TaskState::Preparing as i32
                && state(new) == TaskState::Ready as i32;
            let held = prepared.then(|| moves.may_stop(at.slot).err()).flatten();
            let waits = held.unwrap_or_else(|| MoveWait::NewTask(progress(new)));
            return Some(MovingTask { reason, begun: true, waits: Some(waits) });
        }

        waits(moves.may_begin(at.slot).err().or_else(|| failure(&tasks).map(MoveWait::Failed)))
    }

    /// Describes the move of a new task that is not running yet although its old task has stopped.
    fn of_new(&self, service: &Service, task: &Task) -> Option<MovingTask> {
        let made = TaskMove::made(task).filter(|_| state(task) < TaskState::Running as i32)?;
        let at = SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? };
        let moves = |old: &&Arc<Task>| is_alive(old) && TaskMove::planned(old).is_some();
        if tasks_at(self.tables, at).iter().any(moves) {
            return None;
        }
        let waits = Some(MoveWait::NewTask(progress(task)));
        Some(MovingTask { reason: made.reason, begun: true, waits })
    }
}

/// Formats the state of a new task, with the error that holds it up, if any.
fn progress(task: &Task) -> String {
    let status = task.status.as_ref();
    let state = status.map_or(TaskState::New, |status| status.state());
    let state = state.as_str_name().to_ascii_lowercase();
    match status.map_or("", |status| status.err.as_str()) {
        "" => state,
        err => format!("{state}: {err}"),
    }
}

/// Returns the error of the slot's newest task, if that task was created by a move and has failed.
fn failure(tasks: &[&Arc<Task>]) -> Option<String> {
    let last =
        tasks.last().filter(|last| ended_by_itself(last) && TaskMove::made(last).is_some())?;
    Some(last.status.as_ref().map(|status| status.err.clone()).unwrap_or_default())
}
