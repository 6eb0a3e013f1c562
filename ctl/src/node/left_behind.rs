//! What a drain does to the tasks of a node.

use skep_proto::{
    local_data::local_data,
    swarmkit::{Node, Task, TaskState, list_tasks_request::Filters},
};

use crate::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    task::{Names, name, query::list},
};

/// A task that leaves its node.
pub struct LeavingTask {
    pub name: String,
    pub node: String,
    /// The local volumes and bind mounts that its replacement will not have.
    pub data: Vec<String>,
}

/// The tasks that a drain of these nodes replaces elsewhere.
pub async fn leaving_tasks(
    connection: &Connection,
    nodes: &[Node],
) -> Result<Vec<LeavingTask>, Failure> {
    let node_ids = nodes.iter().map(|node| node.id.clone()).collect();
    let mut tasks = list(connection, Filters { node_ids, ..Filters::default() }).await?;
    // Tasks of global services have no slot, and only stop.
    tasks.retain(|task| task.slot > 0 && task.desired_state <= TaskState::Running as i32);
    if tasks.is_empty() {
        return Ok(Vec::new());
    }
    let names = Names::all(connection).await?;
    let leaving = |task: &Task| LeavingTask {
        name: name(task, &names),
        node: nodes
            .iter()
            .find(|node| node.id == task.node_id)
            .map(|node| node.name().to_owned())
            .unwrap_or_default(),
        data: task.spec.as_deref().map(local_data).unwrap_or_default(),
    };
    let mut leaving: Vec<_> = tasks.iter().map(leaving).collect();
    leaving.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(leaving)
}

/// Warns of each task that leaves data behind.
pub fn warn_of_data(tasks: &[LeavingTask]) {
    for LeavingTask { name, node, data } in tasks.iter().filter(|task| !task.data.is_empty()) {
        let text = format!(
            "{name} leaves {} behind on {node}; on another node it starts without that data",
            data.join(" and ")
        );
        eprintln!("Warning: {}", one_line(&text));
    }
}
