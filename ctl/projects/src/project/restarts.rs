//! The services whose tasks a deployment replaces, and those that it leaves stopped.

use std::collections::BTreeSet;

use skep_compose::{Context, Note, Objects};
use skep_ctl_base::{connect::Connection, errors::Failure, objects::Stored as _};
use skep_ctl_operations::task;
use skep_objects::{
    service::is_job_spec,
    task::{
        state,
        task_end::{has_finished, is_stopped_server},
    },
    volumes::spec_name,
};
use skep_proto::{
    skep::{ChangeAction, DeploymentRequest, ServiceChange},
    swarmkit::{
        ServiceSpec, TaskSpec, TaskState, list_tasks_request::Filters,
        restart_policy::RestartCondition,
    },
};

use crate::stack::{
    deployments,
    list::{of_stack, services},
};

/// Returns the services for which a further change costs no running task: the request replaces
/// their tasks anyway, or their tasks keep failing.
pub async fn unavoidable(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<BTreeSet<String>, Failure> {
    let plan = deployments::plan(connection, request).await?;
    let mut names = BTreeSet::new();
    names.extend(plan.services.into_iter().filter(replaces_tasks).map(|change| change.name));
    names.extend(failing(connection, &request.stack).await?);
    Ok(names)
}

/// Lists the services whose tasks keep failing, and that have no running or completed task.
async fn failing(connection: &Connection, stack: &str) -> Result<Vec<String>, Failure> {
    let labels = of_stack(stack).labels.into_iter().collect();
    let tasks = task::list(connection, Filters { labels, ..Filters::default() }).await?;
    let ids = |meant: TaskState| {
        let meant = tasks.iter().filter(|task| state(task) == meant as i32);
        BTreeSet::from_iter(meant.map(|task| &task.service_id))
    };
    let failed = ids(TaskState::Failed);
    // One that has completed since would run again.
    let working = &ids(TaskState::Running) | &ids(TaskState::Complete);
    let mut all = services(connection, stack).await?;
    all.retain(|service| failed.contains(&service.id) && !working.contains(&service.id));
    Ok(all.iter().map(|service| service.name().to_owned()).collect())
}

/// Returns a note for each unchanged service that has exited with code 0, and does not look like a
/// server.
pub async fn finished(
    connection: &Connection,
    stack: &str,
    objects: &Objects,
    context: &Context,
) -> Result<Vec<Note>, Failure> {
    let may_finish = |spec: &&ServiceSpec| {
        let restart = spec.task.as_ref().and_then(|task| task.restart.as_ref());
        !is_job_spec(spec)
            && restart.is_some_and(|policy| policy.condition() == RestartCondition::OnFailure)
    };
    let wanted = objects.services.iter().map(|service| &service.spec).filter(may_finish);
    let names = BTreeSet::from_iter(
        wanted.map(spec_name).filter(|name| context.running.contains_key(*name)),
    );
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let labels = of_stack(stack).labels.into_iter().collect();
    let tasks = task::list(connection, Filters { labels, ..Filters::default() }).await?;
    let all = services(connection, stack).await?;
    let stopped = all.iter().filter(|service| {
        let own = tasks.iter().filter(|task| task.service_id == service.id);
        let newest = own.max_by_key(|task| {
            task.meta.as_ref().and_then(|meta| meta.created_at).map(|at| (at.seconds, at.nanos))
        });
        names.contains(service.name())
            && newest.is_some_and(|task| has_finished(task) && !is_stopped_server(task))
    });

    let note = |name| {
        format!(
            "{name} has exited with code 0 within seconds, so only a change runs it again; if it is a server, give it 'restart: always'"
        )
    };
    Ok(stopped.map(|service| Note::of_project(note(service.name().to_owned()))).collect())
}

/// A task stays through a new login, and through a change of placement that its node satisfies.
pub fn replaces_tasks(change: &ServiceChange) -> bool {
    let task = |spec: &Option<ServiceSpec>| {
        let mut task = TaskSpec { placement: None, ..spec.as_ref()?.task.as_deref()?.clone() };
        task.container_mut()?.pull_options = None;
        Some(task)
    };
    change.action() == ChangeAction::Replace
        || change.action() == ChangeAction::Update && task(&change.old) != task(&change.new)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, Placement, container_spec::PullOptions, task_spec::Runtime,
    };

    use super::*;

    #[test]
    fn only_another_task_spec_replaces_tasks() {
        let task = |container| TaskSpec {
            runtime: Some(Runtime::Container(container)),
            ..Default::default()
        };
        let old = || task(ContainerSpec::default());
        let spec =
            |task: TaskSpec| Some(ServiceSpec { task: Some(task.into()), ..Default::default() });
        let update = |new| ServiceChange {
            action: ChangeAction::Update.into(),
            old: spec(old()),
            new: spec(new),
            ..Default::default()
        };
        let (placement, pull_options) = (Some(Placement::default()), Some(PullOptions::default()));
        assert!(!replaces_tasks(&update(TaskSpec { placement, ..old() })));
        assert!(!replaces_tasks(&update(task(ContainerSpec {
            pull_options,
            ..Default::default()
        }))));
        assert!(replaces_tasks(&update(TaskSpec { force_update: 1, ..old() })));
    }
}
