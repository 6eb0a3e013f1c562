//! Why a task moves to another node, or has moved.

use skep_objects::{
    names,
    task::{is_alive, state},
};
use skep_orchestrator::MoveReport;
use skep_proto::{
    ids::NodeId,
    moves::{MoveReason, TaskMove},
    swarmkit::{Node, Task, TaskState},
};
use skep_store::Tables;

/// Describes the task's move in one sentence. Returns `None` if the task neither moves nor was
/// created or stopped by a move.
pub fn moved(tables: &Tables, report: &mut MoveReport<'_>, task: &Task) -> Option<String> {
    let planned = TaskMove::planned(task);
    if planned.is_some() && !is_alive(task) {
        return planned
            .map(|planned| format!("it moved to another node: {}", why(tables, planned)));
    }
    let made = TaskMove::made(task);
    let arrives = made.is_some() && state(task) < TaskState::Running as i32;
    if let Some(moving) = report.of(task).filter(|_| !arrives) {
        let from = task.node_id.parse().ok()?;
        let why =
            why(tables, planned.unwrap_or(TaskMove { reason: moving.reason, from, to: None }));
        let waits = moving.waits.map(|waits| format!("; {waits}")).unwrap_or_default();
        return Some(format!("it will move to another node: {why}{waits}"));
    }
    let made = made?;
    Some(format!("it replaced a task on {}: {}", hostname(tables, &made.from), why(tables, made)))
}

fn why(tables: &Tables, task_move: TaskMove) -> String {
    match task_move.reason {
        MoveReason::Drain => format!("{} is drained", hostname(tables, &task_move.from)),
        MoveReason::Rebalance => "tasks are spread evenly again".to_owned(),
    }
}

fn hostname(tables: &Tables, node: &NodeId) -> String {
    let name = tables.get::<Node>(node).map_or("", |node| names::hostname(node));
    if name.is_empty() { node.to_string() } else { name.to_owned() }
}
