//! Tasks that a backup, a restore or a job has stopped. That is no fault within the allowed time.

use std::time::SystemTime;

use skep_objects::{
    task::{containers::tasks_of, is_alive},
    volumes::mounts_any,
};
use skep_proto::{
    skep::{
        VolumeOperation,
        volume_operation::{Kind, Phase},
    },
    sticky::required_node,
    swarmkit::{Service, Task},
};
use skep_records::volumes::operations;
use skep_store::Tables;

use crate::health::START_TIMEOUT;

/// Whether the operation has stopped tasks, and is within its time. The leader ends one without a
/// limit of its own after a default time.
pub fn is_on_time(operation: &VolumeOperation, now: i64) -> bool {
    let Some(stopped_at) = operation.stopped_at else { return false };
    let start_seconds = match operation.phase() {
        Phase::Stopping | Phase::Stopped => 0,
        Phase::Starting => START_TIMEOUT.as_secs() as i64,
        _ => return false,
    };
    let passed = now.saturating_sub(stopped_at.seconds).saturating_sub(start_seconds);
    (operation.is_for_backup || operation.kind() == Kind::Job)
        && operation.max_downtime.is_none_or(|limit| passed <= limit.seconds)
}

/// Returns the volume operations that have stopped tasks as planned.
pub fn all(tables: &Tables, now: SystemTime) -> Vec<VolumeOperation> {
    let mut all = operations(tables);
    all.retain(|operation| is_on_time(operation, skep_https::seconds(now)));
    all
}

/// Counts the tasks of the service that these operations have stopped.
pub fn stopped_tasks(tables: &Tables, service: &Service, stops: &[VolumeOperation]) -> u64 {
    let is_stopped_by = |task: &Task, operation: &VolumeOperation| {
        let nodes = [operation.node_id.as_str(), operation.to_node_id.as_str()];
        required_node(task).is_some_and(|node| nodes.contains(&node.as_str()))
            && mounts_any(task, &operation.volumes)
    };
    let alive = tasks_of(tables, service).filter(|task| is_alive(task));
    alive.filter(|task| stops.iter().any(|operation| is_stopped_by(task, operation))).count() as u64
}
