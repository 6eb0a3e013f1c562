//! Finds the containers of tasks by the names that people use.

use skep_proto::{
    pairing::{DAEMON_LABEL, label},
    swarmkit::{Node, Service, Task, TaskState, task_status::RuntimeStatus},
};
use skep_store::{By, Tables};

use crate::{
    names,
    task::{has_ended, is_wanted, state},
};

/// Docker's short ID. A shorter prefix could be a mistyped name, and match a container anywhere in
/// the swarm.
const ID_DIGITS_MIN: usize = 12;

/// Returns the ID of the task's container, once its node has created one.
pub fn container_id(task: &Task) -> Option<&str> {
    match task.status.as_ref()?.runtime_status.as_ref()? {
        RuntimeStatus::Container(status) => {
            Some(status.container_id.as_str()).filter(|id| !id.is_empty())
        }
    }
}

/// Whether its node has last reported the task as running.
pub fn is_running(task: &Task) -> bool {
    state(task) == TaskState::Running as i32
}

/// Returns the ID of the node that reports on this node's containers: its paired daemon, or else
/// the node itself.
pub fn reporter(node: &Node) -> &str {
    label(node, DAEMON_LABEL).unwrap_or(&node.id)
}

/// Returns the host name of the task's node, or the node's ID if the node is unknown.
pub fn hostname<'t>(tables: &'t Tables, task: &'t Task) -> &'t str {
    tables.get_text::<Node>(&task.node_id).map_or(&task.node_id, |node| names::hostname(node))
}

/// Finds a service by its ID or name.
pub fn service<'t>(tables: &'t Tables, given: &str) -> Option<&'t Service> {
    tables
        .get_text::<Service>(given)
        .or_else(|| tables.find_one(By::Name(given.to_owned())))
        .map(|service| &**service)
}

/// Returns all stored tasks of a service.
pub fn tasks_of<'t>(
    tables: &'t Tables,
    service: &Service,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    let id = service.id.parse().into_iter();
    id.flat_map(|id| tables.find::<Task>(By::Service(id))).map(|task| &**task)
}

/// Resolves `SERVICE`, `SERVICE.SLOT` or `SERVICE.NODE` to the service and those of its tasks that
/// have a container and have not ended, the most useful first. If `given` names no service, returns
/// the tasks whose ID begins with it or whose container it names.
pub fn by_task<'t>(tables: &'t Tables, given: &str) -> (Option<&'t Service>, Vec<&'t Task>) {
    let (name, slot) =
        given.split_once('.').map_or((given, None), |(name, slot)| (name, Some(slot)));
    let is_container_name =
        slot.is_some_and(|slot| slot.contains('.')) && !by_container(tables, given).is_empty();
    let Some(service) = service(tables, name).filter(|_| !is_container_name) else {
        let by_id =
            tables.find::<Task>(By::IdPrefix(given.to_owned())).filter(|_| !given.is_empty());
        return (None, by_id.map(|task| &**task).chain(by_container(tables, given)).collect());
    };
    let is_meant = |task: &Task, slot: &str| match slot.parse::<u64>() {
        Ok(number) if task.slot > 0 => task.slot == number,
        _ => task.node_id == slot || hostname(tables, task).eq_ignore_ascii_case(slot),
    };
    let has_started =
        |task: &Task| state(task) >= TaskState::Starting as i32 && container_id(task).is_some();
    let mut tasks: Vec<&Task> = tasks_of(tables, service)
        .filter(|task| {
            has_started(task) && !has_ended(task) && slot.is_none_or(|slot| is_meant(task, slot))
        })
        .collect();
    // The old task of a lost node counts as running, beside its replacement.
    if tasks.iter().any(|task| is_wanted(task)) {
        tasks.retain(|task| is_wanted(task));
    }
    tasks.sort_by_key(|task| (!is_running(task), task.slot, &task.id));
    (Some(service), tasks)
}

/// Finds the tasks whose container is named `given`, or has an ID that begins with it.
pub fn by_container<'t>(tables: &'t Tables, given: &str) -> Vec<&'t Task> {
    if let Some((name, id)) = given.rsplit_once('.') {
        return tables
            .get_text::<Task>(id)
            .map(|task| &**task)
            .filter(|task| names::task(task) == name)
            .into_iter()
            .collect();
    }
    if given.len() < ID_DIGITS_MIN || !given.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Vec::new();
    }
    tables
        .all::<Task>()
        .map(|task| &**task)
        .filter(|task| container_id(task).is_some_and(|id| id.starts_with(given)))
        .collect()
}
