//! Decides whether a name or an ID means a container of the paired engine, or a task of the swarm.

use std::time::Duration;

use skep_docker_client::{Container, EngineError};
use skep_objects::labels::COMPOSE_PROJECT;
use skep_proto::skep::{ListContainersRequest, TaskContainer, list_containers_request::Subject};

use super::Context;

/// The length of Docker's short ID.
const ID_DIGITS_MIN: usize = 12;

/// Whether this can only be the ID of a container. A shorter text, such as `db`, can be a name.
pub(super) fn is_container_id(given: &str) -> bool {
    given.len() >= ID_DIGITS_MIN && given.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Finds the tasks whose containers have this ID or name, or would have this name under Compose.
/// Returns none if the request is for a container of the paired engine.
pub(super) async fn find_tasks(context: &Context, given: &str) -> Vec<TaskContainer> {
    let Some(local) = inspect(context, given).await else { return list(context, given).await };
    if is_container_id(given) {
        return Vec::new();
    }
    // As with Docker, a name comes before the beginning of an ID.
    if local.name() != given {
        return list(context, given).await;
    }

    // A stopped container of Compose does not hide the task that has replaced it.
    let Some(project) = local.label(COMPOSE_PROJECT).filter(|_| !local.state.running) else {
        return Vec::new();
    };
    let mut tasks = list(context, given).await;
    let prefix = format!("{project}_");
    tasks.retain(|task| task.name.starts_with(&prefix) && !given.ends_with(&task.task_id));
    tasks
}

/// Inspects a container of the paired engine. One that the engine refuses to show is empty. Returns
/// `None` if the engine has no such container, or does not answer.
async fn inspect(context: &Context, given: &str) -> Option<Container> {
    match context.engine.as_ref()?.client.within(Duration::MAX).container(given).await {
        Err(error @ EngineError::Refused { .. }) if !error.is_not_found() => {
            Some(Container::default())
        }
        found => found.ok(),
    }
}

async fn list(context: &Context, given: &str) -> Vec<TaskContainer> {
    let request = ListContainersRequest { subject: Some(Subject::Container(given.to_owned())) };
    // A node that is no manager knows only its own containers.
    let found = context.backend.containers().list_containers(request).await;
    found.map(|found| found.into_inner().containers).unwrap_or_default()
}
