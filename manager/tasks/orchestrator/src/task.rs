//! Slots of a service, and the creation of tasks for them.

use std::{cmp::Reverse, sync::Arc};

use rand::Rng;
use skep_objects::{
    service::{is_global, is_job},
    task::{CREATED, is_wanted, state, task_end::WRONG_DATE_MIN, task_source::TaskSource},
};
use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    prost_types::Timestamp,
    swarmkit::{Cluster, Endpoint, Service, ServiceSpec, Task, TaskState, TaskStatus},
};
use skep_store::{By, Tables};

use super::unix_micros::UnixMicros;

/// Where in its service a task belongs. Two wanted tasks share a slot only during a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Slot {
    /// A slot of a replicated service (from 1) or of a replicated job (from 0).
    Number(u64),
    /// A node, for global services and global jobs.
    Node(NodeId),
}

/// Identifies a slot among those of all services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotId {
    /// The service.
    pub service: ServiceId,
    /// The slot in it.
    pub slot: Slot,
}

/// Makes a task for a slot from one spec. Its state is NEW, and its desired state RUNNING, or
/// COMPLETE for jobs. A task of a global service has its node from the start.
pub fn new_task(
    cluster: Option<&Cluster>,
    source: TaskSource<'_>,
    slot: Slot,
    now: Timestamp,
    rng: &mut dyn Rng,
) -> Task {
    let none = ServiceSpec::default();
    let service = source.service();
    let spec = source.spec().unwrap_or(&none);
    let own_log_driver = spec.task.as_ref().and_then(|task| task.log_driver.clone());
    let default_log_driver = || cluster?.spec.as_ref()?.task_defaults.as_ref()?.log_driver.clone();
    let (slot, node_id) = match slot {
        Slot::Number(slot) => (slot, String::new()),
        Slot::Node(node) => (0, node.to_string()),
    };
    let job_iteration = service.job_status.as_ref().and_then(|status| status.job_iteration);
    let desired = if is_job(service) { TaskState::Complete } else { TaskState::Running };

    Task {
        id: TaskId::random(rng).to_string(),
        spec: spec.task.clone(),
        spec_version: source.version(),
        service_id: service.id.clone(),
        slot,
        node_id,
        service_annotations: spec.annotations.clone(),
        status: Some(TaskStatus {
            timestamp: Some(now),
            state: TaskState::New.into(),
            message: CREATED.into(),
            ..Default::default()
        }),
        desired_state: desired.into(),
        endpoint: Some(Endpoint { spec: spec.endpoint.clone(), ..Default::default() }.into()),
        log_driver: own_log_driver.or_else(default_log_driver),
        job_iteration: job_iteration.filter(|_| is_job(service)),
        ..Default::default()
    }
}

/// Returns the slot that a task of the service belongs to.
pub fn slot_of(service: &Service, task: &Task) -> Option<Slot> {
    if is_global(service) {
        task.node_id.parse().ok().map(Slot::Node)
    } else {
        Some(Slot::Number(task.slot))
    }
}

/// Returns all tasks of a slot, oldest first.
pub(super) fn tasks_at(tables: &Tables, at: SlotId) -> Vec<&Arc<Task>> {
    let service = at.service;
    let mut tasks: Vec<&Arc<Task>> = match at.slot {
        Slot::Number(slot) => tables.find(By::Slot(service, slot)).collect(),
        Slot::Node(node) => tables
            .find::<Task>(By::Node(node))
            .filter(|task| task.service_id == service.as_str())
            .collect(),
    };
    sort_by_age(&mut tasks);
    tasks
}

/// Sorts tasks by age, oldest first. Of tasks with the same timestamp the wanted one is newer, then
/// the one in the earlier state, because it replaces the other. Tasks that were created under a
/// wrong date come first, or they would be the newest until that date has come.
pub(super) fn sort_by_age(tasks: &mut [&Arc<Task>]) {
    if tasks.len() > 1 {
        let metas = tasks.iter().filter_map(|task| task.meta);
        let last_write = metas.max_by_key(|meta| meta.version.unwrap_or_default().index);
        let written_at = last_write.and_then(|meta| meta.updated_at).map(UnixMicros::from);
        let age = |task: &Task| {
            let created = UnixMicros::created(task);
            let has_right_date = written_at.is_none_or(|at| created.since(at) < WRONG_DATE_MIN);
            (has_right_date, created, is_wanted(task), Reverse(state(task)))
        };
        tasks.sort_by(|a, b| age(a).cmp(&age(b)).then_with(|| a.id.cmp(&b.id)));
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Meta, Version};

    use super::*;

    #[test]
    fn a_task_that_was_created_under_a_wrong_date_is_not_the_newest() {
        let task = |id: &str, seconds: i64, index: u64| {
            let at = Some(Timestamp { seconds, nanos: 0 });
            let meta = Meta { version: Some(Version { index }), created_at: at, updated_at: at };
            Arc::new(Task { id: id.into(), meta: Some(meta), ..Default::default() })
        };
        let all = [task("last", 200, 3), task("ahead", 7_000_000, 2), task("first", 100, 1)];
        let mut tasks = Vec::from_iter(&all);
        sort_by_age(&mut tasks);
        assert_eq!(tasks.last().unwrap().id, "last");
    }
}
