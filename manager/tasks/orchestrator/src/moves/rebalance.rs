//! Spreading running tasks evenly again: the scheduler plans the moves, and the tasks are marked.

use std::{sync::Arc, time::SystemTime};

use skep_objects::task::is_alive;
use skep_proto::{
    ids::{ServiceId, TaskId},
    moves::{MOVE_CANCELLED_LABEL, MOVE_LABEL, MoveReason, TaskMove},
    swarmkit::{Service, Task},
};
use skep_scheduler::rebalance::PlannedMove;
use skep_store::{StoreError, Tables, Tx};

/// Plans the fewest moves that spread the tasks of these services evenly. A service that is being
/// updated is left alone: its tasks are replaced anyway, or wait for the operator.
pub fn rebalance(tables: &Tables, services: &[ServiceId], now: SystemTime) -> Vec<PlannedMove> {
    let rests = |id: &ServiceId| {
        tables
            .get::<Service>(id)
            .is_some_and(|service| !skep_objects::service::is_being_updated(service))
    };
    let services: Vec<ServiceId> = services.iter().copied().filter(rests).collect();
    skep_scheduler::rebalance::rebalance(tables, &services, now)
}

/// Marks a task, which then moves when its service lets it. Nothing happens if the task has changed
/// since the plan.
pub fn mark(tx: &mut Tx, planned: &PlannedMove) -> Result<(), StoreError> {
    let stays = |task: &&Arc<Task>| {
        is_alive(task) && task.node_id == planned.from.as_str() && TaskMove::planned(task).is_none()
    };
    if tx.get::<Task>(&planned.task).filter(stays).is_none() {
        return Ok(());
    }
    let PlannedMove { from, to, .. } = *planned;
    let value = TaskMove { reason: MoveReason::Rebalance, from, to: Some(to) }.to_string();
    tx.modify::<Task>(&planned.task, |task| {
        let labels = &mut task.annotations.get_or_insert_default().labels;
        labels.insert(MOVE_LABEL.to_owned(), value);
    })
    .map(drop)
}

/// Returns whether the task is alive and is marked to move for a rebalance.
pub fn is_rebalanced(task: &Task) -> bool {
    is_alive(task)
        && TaskMove::planned(task).is_some_and(|planned| planned.reason == MoveReason::Rebalance)
}

/// Cancels the move of a marked task, unless it has been stopped already.
pub fn cancel(tx: &mut Tx, id: &TaskId) -> Result<(), StoreError> {
    if !tx.get::<Task>(id).is_some_and(|task| is_rebalanced(task)) {
        return Ok(());
    }
    tx.modify::<Task>(id, |task| {
        let labels = &mut task.annotations.get_or_insert_default().labels;
        labels.insert(MOVE_CANCELLED_LABEL.to_owned(), String::new());
    })
    .map(drop)
}
