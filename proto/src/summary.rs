//! Task summaries: the fields of a task that lists show.

use crate::{
    skep::TaskSummary,
    swarmkit::{Resources, Task, TaskSpec, TaskState, TaskStatus, WatchActionKind},
};

impl TaskSummary {
    /// Summarizes a task, together with the `action` that has happened to it.
    pub fn of(task: &Task, action: WatchActionKind) -> TaskSummary {
        let (spec, status) = (task.spec.as_deref(), task.status.as_ref());
        let reserved = spec.and_then(reservations);
        TaskSummary {
            action: action.into(),
            id: task.id.clone(),
            version: task.meta.as_ref().and_then(|meta| meta.version).unwrap_or_default().index,
            service_id: task.service_id.clone(),
            slot: task.slot,
            node_id: task.node_id.clone(),
            state: status.map_or(0, |status| status.state),
            desired_state: task.desired_state,
            since: status.and_then(|status| status.timestamp),
            reason: status.map_or("", reason).to_owned(),
            spec_version: task.spec_version.unwrap_or_default().index,
            image: spec.map_or("", image).to_owned(),
            reserved_nano_cpus: reserved.map_or(0, |reserved| reserved.nano_cpus),
            reserved_memory_bytes: reserved.map_or(0, |reserved| reserved.memory_bytes),
        }
    }
}

/// Returns the resources that each task with this spec reserves.
pub fn reservations(spec: &TaskSpec) -> Option<&Resources> {
    spec.resources.as_ref()?.reservations.as_ref()
}

/// Returns the task's image without the digest, which people do not read.
pub fn image(spec: &TaskSpec) -> &str {
    spec.container().map_or("", |container| {
        container.image.split_once('@').map_or(&container.image, |(name, _)| name)
    })
}

fn reason(status: &TaskStatus) -> &str {
    use TaskState::{Failed, New, Pending, Rejected};
    match status.err.as_str() {
        "" if matches!(status.state(), New | Pending | Failed | Rejected) => &status.message,
        error => error,
    }
}
