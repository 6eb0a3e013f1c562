//! Adds the values to a task that an engine needs to create its container, but that the stored spec
//! lacks: the daemon's socket, a pull token, a holder, the stop time, the host name and the labels
//! of Compose. [`super::sent_task`] decides when they are sent.

use skep_objects::{
    images::swarm_images::Name,
    service::compose_containers,
    task::{
        host_names,
        stop_time::{self, StopTime},
    },
};
use skep_proto::{pairing::mounts_docker_socket, swarmkit::Task};
use skep_store::Tables;

use super::{container_labels, docker_socket, holder};

/// Whether the task may get additions. This depends only on what never changes: its spec, and
/// the labels that its service had when it was created.
pub fn apply_to(task: &Task) -> bool {
    task.spec.as_deref().is_some_and(|spec| {
        mounts_docker_socket(spec) || Name::of_task(spec).is_some() || StopTime::of(spec).is_some()
    }) || host_names::of_task(task).is_some()
        || compose_containers::labels_of(task).is_some()
        || skep_objects::task::holder::is_needed(task.spec.as_deref())
}

/// Writes the additions into the task's spec.
pub fn add(tables: &Tables, task: &mut Task) {
    docker_socket::redirect(tables, task);
    add_pull_token(tables, task);
    container_labels::add_those_of_compose(task);
    holder::wrap(tables, task);
    add_stop_time(task);
    if let Some(name) = host_names::of_task(task)
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        container.hostname = name;
    }
}

/// Adds the pull token to a task whose image is stored in the swarm. Only the assignment carries
/// the token, so it appears in no spec, and the service keeps its registry login.
fn add_pull_token(tables: &Tables, task: &mut Task) {
    if task.spec.as_deref().and_then(Name::of_task).is_some()
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        container.pull_options = skep_records::swarm_images::pull_options(tables, container);
    }
}

/// Writes the time that the task needs to stop on its container.
fn add_stop_time(task: &mut Task) {
    if let Some(time) = task.spec.as_deref().and_then(StopTime::of)
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        container.labels.insert(stop_time::LABEL.to_owned(), time.to_string());
    }
}
