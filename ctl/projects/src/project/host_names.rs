//! The host names that the tasks of a project have before Skep gives them any.

use std::collections::BTreeMap;

use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_ctl_operations::task;
use skep_objects::{
    labels::{self, HOST_NAMES, OWN_NAMES},
    task::{
        containers::{container_id, is_running},
        created_at,
        host_names::HostNames,
    },
    volumes::{mounts, service_name},
};
use skep_proto::swarmkit::{ServiceSpec, Task, list_tasks_request::Filters};

use crate::stack::list::of_stack;

/// An engine names a container after this many characters of its ID.
const ID_CHARS: usize = 12;

/// Returns the host names that the existing tasks have, by service name. Covers only those
/// `running` services that have mounts and lack the `HOST_NAMES` label.
pub async fn of_tasks(
    connection: &Connection,
    stack: &str,
    running: &BTreeMap<String, ServiceSpec>,
) -> Result<BTreeMap<String, HostNames>, Failure> {
    let lacks_names = |spec: &ServiceSpec| {
        labels::text(spec, HOST_NAMES).is_none() && !mounts(spec.task.as_deref()).is_empty()
    };
    let mut found = BTreeMap::<String, HostNames>::new();
    if !running.values().any(lacks_names) {
        return Ok(found);
    }
    let labels = of_stack(stack).labels.into_iter().collect();
    let mut tasks = task::list(connection, Filters { labels, ..Default::default() }).await?;
    // The last one of a slot counts: the running task, or else the newest.
    tasks.sort_by_key(|task| (is_running(task), created_at(task)));
    for task in &tasks {
        let service = service_name(task);
        if running.get(service).is_some_and(lacks_names)
            && let Some(name) = host_name(task)
        {
            found.entry(service.to_owned()).or_default().0.insert(task.slot, name);
        }
    }
    Ok(found)
}

/// `None` if it has had no container, or if the name was from the file.
fn host_name(task: &Task) -> Option<String> {
    let (container, id) = (task.spec.as_deref()?.container()?, container_id(task)?);
    if container.hostname.is_empty() {
        // After a rollback, the task may be newer than the spec of its service.
        let from_label = skep_objects::task::host_names::of_task(task);
        return from_label.or_else(|| id.get(..ID_CHARS).map(str::to_owned));
    }
    let mut own_names = container.labels.get(OWN_NAMES)?.split(',');
    own_names.find(|name| *name == container.hostname).map(str::to_owned)
}
