//! Describes how draining or removing a node affects its cluster volumes.

use skep_objects::{
    names,
    task::is_alive,
    volumes::{
        cluster_volumes::{is_single_node, name, sharing, status_on, users_on},
        service_name,
    },
};
use skep_proto::{
    skep::NodeData,
    swarmkit::{Node, Task, Volume, volume_access_mode::Sharing},
};
use skep_store::Tables;

/// A removal detaches the volumes without waiting for the node.
pub fn of_removal(tables: &Tables, node: &Node) -> Vec<NodeData> {
    let host = names::hostname(node);
    let attached = tables.all::<Volume>().filter(|volume| status_on(volume, &node.id).is_some());
    let warnings = attached.map(|volume| {
        format!(
            "cluster volume {} is detached from {host}; make sure that the machine is off, or it \
             may write beside the next task",
            name(volume)
        )
    });
    warnings.map(|warning| NodeData { warning, ..Default::default() }).collect()
}

/// Returns the tasks that a cluster volume holds on a drained node, or that must stop before their
/// replacement starts. `has_target` says whether one of the remaining nodes can attach a volume.
pub fn of_drain(
    tables: &Tables,
    node: &Node,
    has_target: impl Fn(&Volume) -> bool,
) -> Vec<NodeData> {
    let mut found = Vec::new();
    for volume in tables.all::<Volume>().filter(|volume| status_on(volume, &node.id).is_some()) {
        // Tasks of global services have no slot, and only stop.
        let tasks = users_on(tables, volume, &node.id).map(|task| &**task);
        let tasks = Vec::from_iter(tasks.filter(|task| is_alive(task) && task.slot > 0));
        let can_move = has_target(volume);
        found.extend(tasks.iter().filter_map(|task| of_task(volume, task, &tasks, can_move)));
    }
    found
}

fn of_task(volume: &Volume, task: &Task, all: &[&Task], can_move: bool) -> Option<NodeData> {
    let (task_name, volume_name) = (names::task(task), name(volume));
    let is_replica = |other: &&Task| other.service_id == task.service_id && other.slot != task.slot;
    let obstacle = if !can_move {
        Some("no other active node can attach it".to_owned())
    } else if is_single_node(volume) && all.iter().any(is_replica) {
        Some(format!(
            "other replicas keep it on the node; to move them together, run 'docker volume update \
             --availability drain {volume_name}' during the drain"
        ))
    } else {
        None
    };
    let warning = match &obstacle {
        Some(why) => format!("{task_name} cannot move with cluster volume {volume_name}: {why}"),
        None if is_single_node(volume) || sharing(volume) == Sharing::OneWriter => format!(
            "{task_name} stops first, and is down until another node has cluster volume \
             {volume_name}"
        ),
        None => return None,
    };
    Some(NodeData {
        service_name: service_name(task).to_owned(),
        task_id: task.id.clone(),
        warning,
        blocking_volume: obstacle.map(|_| volume_name.to_owned()).unwrap_or_default(),
        ..Default::default()
    })
}
