//! The node of a one-off task whose service is not kept on any node.

use skep_objects::{
    node::{constraint::Constraints, is_drained, is_lost},
    task::{containers::tasks_of, created_at, is_alive},
    volumes::{host_paths, mounts, of_task},
};
use skep_proto::{
    ids::NodeId,
    local_data::is_local_data,
    swarmkit::{Mount, Node, Service, Task, mount::Type},
};
use skep_store::Tables;

use crate::copies;

/// Finds the node on which the service has the files that `task` mounts: that of its newest task,
/// or else the only one that has its volume. Returns `None` if the task mounts nothing local to a
/// node.
pub(crate) fn node_with_files(tables: &Tables, service: &Service, task: &Task) -> Option<NodeId> {
    let is_of_node = |mount: &Mount| mount.r#type() == Type::Bind || is_local_data(mount);
    let spec = task.spec.as_deref().filter(|spec| mounts(Some(spec)).iter().any(is_of_node))?;
    let constraints = Constraints::of(spec);
    // The service itself would not return to any other node.
    let is_usable = |node: &Node| !is_lost(node) && !is_drained(node) && constraints.matches(node);
    // The node of a task says nothing about a host path that this task has not had.
    let paths = service.spec.as_ref().map(|service| host_paths::of_task(service, Some(spec)));
    let has_paths = |other: &&Task| {
        let has =
            |path: &str| mounts(other.spec.as_deref()).iter().any(|mount| mount.source == path);
        !host_paths::lacked_path(other) && paths.iter().flatten().all(|needed| has(&needed.path))
    };
    let newest = tasks_of(tables, service)
        .filter(has_paths)
        .filter(|other| tables.get_text::<Node>(&other.node_id).is_some_and(|node| is_usable(node)))
        .max_by_key(|other| (is_alive(other), other.slot == task.slot, created_at(other)));
    if let Some(other) = newest {
        return other.node_id.parse().ok();
    }
    of_task(task).iter().find_map(|volume| copies::only_keeper(tables, &volume.name, is_usable))
}
