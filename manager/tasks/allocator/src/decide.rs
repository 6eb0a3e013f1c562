//! Status changes of tasks that are not scheduled yet. Pure.

use std::sync::Arc;

use skep_objects::{
    service::can_mix_endpoints,
    task::{STOPPED_UNASSIGNED, is_wanted, state},
};
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{NetworkAttachment, Service, Task, TaskState, TaskStatus},
};
use skep_store::Tables;

use super::BlockReason;

/// Status message of a task that has everything it needs, as in SwarmKit.
pub const PENDING_MESSAGE: &str = "pending task scheduling";
/// Returns the task in the state `Pending`, with these networks and the endpoint of its service.
pub(super) fn pending(
    task: &Task,
    service: Option<&Service>,
    networks: Vec<NetworkAttachment>,
    now: Timestamp,
) -> Task {
    let mut task = task.clone();
    if let Some(service) = service {
        set_endpoint(&mut task, service);
    }
    let status = TaskStatus {
        state: TaskState::Pending.into(),
        message: PENDING_MESSAGE.to_owned(),
        timestamp: Some(now),
        ..Default::default()
    };
    Task { networks, status: Some(status), ..task }
}

/// Gives the task its service's endpoint. A task of an earlier spec keeps its own ports if it can.
/// If it gets the service's ports, it no longer matches its spec version.
fn set_endpoint(task: &mut Task, service: &Service) {
    let asked = std::mem::replace(&mut task.endpoint, service.endpoint.clone());
    if task.spec_version == service.spec_version {
        return;
    }
    let (Some(asked), Some(given)) = (asked, &mut task.endpoint) else { return };
    let [old, new] = [&asked, &*given].map(|endpoint| endpoint.spec.clone().unwrap_or_default());
    if old == new {
        return;
    }
    if can_mix_endpoints(&old, &new) {
        (given.spec, given.ports) = (asked.spec.clone(), old.ports);
    } else {
        task.spec_version = None;
    }
}

/// Returns the task with `reason` as the error in its status, or `None` if it already has that
/// error.
pub fn with_block_reason(task: &Task, reason: &BlockReason) -> Option<Task> {
    let err = reason.to_string();
    let status = task.status.clone().unwrap_or_default();
    (status.err != err).then(|| Task { status: Some(TaskStatus { err, ..status }), ..task.clone() })
}

/// Whether the task is new and still wanted.
pub fn is_new(task: &Task) -> bool {
    state(task) == TaskState::New as i32 && is_wanted(task)
}

/// Returns the task in the state `Shutdown` if it is still new and should stop. No worker has such
/// a task, so no worker would report its end.
pub fn stopped(task: &Task, now: Timestamp) -> Option<Task> {
    let new = state(task) == TaskState::New as i32;
    (new && task.desired_state == TaskState::Shutdown as i32).then(|| {
        let status = TaskStatus {
            state: TaskState::Shutdown.into(),
            message: STOPPED_UNASSIGNED.to_owned(),
            timestamp: Some(now),
            ..Default::default()
        };
        Task { status: Some(status), ..task.clone() }
    })
}

/// Returns the service that a task belongs to.
pub fn service_of<'a>(tables: &'a Tables, task: &Task) -> Option<&'a Arc<Service>> {
    tables.get_text::<Service>(&task.service_id)
}
