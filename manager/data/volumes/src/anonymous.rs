//! Data in anonymous volumes that no spec shows: those that an image declares with `VOLUME`. A new
//! task gets an empty one, so everything that replaces a task loses that data.

use std::{collections::BTreeSet, path::Path};

use skep_objects::{
    quote::bare,
    service::is_job,
    task::{is_alive, is_on_worker},
    volumes::{is_per_task, mounts},
};
use skep_proto::{
    local_data::is_disposable,
    skep::{AnonymousVolume, VolumeOperation, volume_operation::Kind},
    swarmkit::{Mount, Node, Service, Task, mount::Type},
};
use skep_resource_usage::Samples;
use skep_store::Tables;

use crate::{
    error::{Result, refuse},
    users,
};

/// An anonymous volume with data that its service may need.
pub struct AnonymousData<'a> {
    /// The service.
    pub service: &'a Service,
    /// The task that has the volume.
    pub task: &'a Task,
    /// The path at which the volume is mounted in the container.
    pub path: &'a str,
}

impl<'a> AnonymousData<'a> {
    /// Describes the data in a task's anonymous volume at `path`. Returns `None` if the spec asks
    /// for the volume, or if its data is not needed. Each run of a job is meant to start afresh.
    fn of(service: &'a Service, task: &'a Task, path: &'a str) -> Option<AnonymousData<'a>> {
        let is_in_spec = mounts(task.spec.as_deref())
            .iter()
            .any(|mount| Path::new(&mount.target) == Path::new(path));
        let is_needed =
            !is_job(service) && !is_disposable(service.spec.as_ref()?.annotations.as_ref());
        (is_needed && !is_in_spec).then_some(AnonymousData { service, task, path })
    }

    /// Returns the nearest persistent mount above the anonymous volume, which was probably meant to
    /// hold the data.
    pub fn mount_above(&self) -> Option<&'a Mount> {
        let keeps_data = |mount: &&Mount| {
            matches!(mount.r#type(), Type::Volume | Type::Bind | Type::Cluster)
                && !mount.readonly
                && !is_per_task(mount)
        };
        let all = mounts(self.task.spec.as_deref()).iter().filter(keeps_data);
        all.filter(|mount| Path::new(self.path).starts_with(&mount.target))
            .max_by_key(|mount| mount.target.len())
    }
}

/// Returns the anonymous volumes that a node has reported for its running tasks.
pub fn on_node<'a>(
    tables: &'a Tables,
    samples: &'a Samples,
    node: &Node,
) -> Vec<AnonymousData<'a>> {
    let reported = samples.of_node(node).into_iter().flat_map(|report| &report.anonymous_volumes);
    let found = reported.filter_map(|volume| {
        let task = tables
            .get_text::<Task>(&volume.task_id)
            .filter(|task| task.node_id == node.id && is_alive(task) && is_on_worker(task))?;
        AnonymousData::of(tables.get_text::<Service>(&task.service_id)?, task, &volume.path)
    });
    found.collect()
}

/// Refuses an operation that would separate a service from data in one of these volumes.
pub(crate) fn check(
    tables: &Tables,
    operation: &VolumeOperation,
    volumes: &[AnonymousVolume],
) -> Result<()> {
    if volumes.is_empty() || operation.may_leave_data {
        return Ok(());
    }
    let is_move = operation.kind() == Kind::Move;
    let users = users::of_volumes(tables, &operation.volumes, &operation.node_id);
    let active = BTreeSet::from_iter(
        users.iter().filter(|user| user.is_active()).map(|user| &user.service.id),
    );
    for user in &users {
        // The container of an ended task has the last data of a service that does not run.
        let is_of_user = |volume: &&AnonymousVolume| {
            let is_of_service = tables
                .get_text::<Task>(&volume.task_id)
                .is_some_and(|task| task.service_id == user.service.id);
            volume.task_id == user.task.id
                || is_move && is_of_service && !active.contains(&user.service.id)
        };
        let mut lost = volumes
            .iter()
            .filter(is_of_user)
            .filter_map(|volume| AnonymousData::of(&user.service, &user.task, &volume.path));
        // Nobody watches a scheduled backup, so it fails only if it would lack the data itself.
        let counts = |data: &AnonymousData<'_>| {
            operation.kind() != Kind::Job || data.mount_above().is_some()
        };
        if let Some(data) = lost.find(counts) {
            let way_out = if is_move {
                "--leave-data-behind moves it anyway"
            } else {
                "if that data is not needed, give the service the label skep.local-data=disposable"
            };
            return refuse(format!(
                "{} has data at {}, in an anonymous volume that its image declares, and a new task \
                 would start without it; copy it out with 'skep cp', and mount a named volume at \
                 that path; {way_out}",
                user.name(),
                bare(data.path)
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::NodeReport,
        swarmkit::{TaskState, TaskStatus},
    };

    use super::*;
    use crate::single_node::{FakeNode, Swarm, idle_service};

    fn found() -> Vec<AnonymousVolume> {
        vec![AnonymousVolume { task_id: "task".into(), path: "/db/data".into() }]
    }

    /// Creates a swarm with a task in `state` that mounts the volume `data` at `target`.
    async fn swarm_with(target: &str, state: TaskState) -> Swarm {
        let swarm = Swarm::of(FakeNode { anonymous_volumes: found(), ..Default::default() }).await;
        let service = idle_service("db", "data", target);
        let task = Task {
            id: "task".into(),
            service_id: "db".into(),
            node_id: "n1".into(),
            slot: 1,
            spec: service.spec.as_ref().unwrap().task.clone(),
            status: Some(TaskStatus { state: state.into(), ..Default::default() }),
            ..Default::default()
        };
        swarm.create(service).await;
        swarm.create(task).await;
        swarm
    }

    fn operation(kind: Kind) -> VolumeOperation {
        VolumeOperation {
            kind: kind.into(),
            volumes: vec!["data".into()],
            node_id: "n1".into(),
            to_node_id: "n1".into(),
            ..Default::default()
        }
    }

    fn is_refusal<T>(result: Result<T>) -> bool {
        result.is_err_and(|error| error.to_string().contains("anonymous volume"))
    }

    #[tokio::test]
    async fn an_operation_is_refused_by_what_the_node_answers() {
        use TaskState::{Running, Shutdown};
        let leaving = VolumeOperation { may_leave_data: true, ..operation(Kind::Move) };
        for (operation, target, state, expected) in [
            (operation(Kind::Move), "/db", Running, true),
            (operation(Kind::Move), "/other", Running, true),
            (operation(Kind::Move), "/db", Shutdown, true),
            (operation(Kind::Move), "/db/data", Running, false),
            (leaving, "/db", Running, false),
            (operation(Kind::Snapshot), "/db", Running, true),
            (operation(Kind::Snapshot), "/db", Shutdown, false),
            (operation(Kind::Import), "/db", Running, true),
        ] {
            let swarm = swarm_with(target, state).await;
            let result = swarm.volumes.check_nodes(&operation).await;
            assert_eq!(is_refusal(result), expected, "{:?} {target} {state:?}", operation.kind());
        }
    }

    #[tokio::test]
    async fn a_job_stops_no_task_whose_data_is_missing_from_its_volume() {
        for (target, expected) in [("/db", true), ("/other", false)] {
            let swarm = swarm_with(target, TaskState::Running).await;
            let report = NodeReport { anonymous_volumes: found(), ..Default::default() };
            swarm.volumes.reports.put("n1".into(), report);
            let result = swarm.volumes.check_store(&operation(Kind::Job)).await;
            assert_eq!(is_refusal(result), expected, "{target}");
        }
    }
}
