//! Predicts the effects of a drain on the tasks of a node.

use std::collections::HashSet;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    question,
};
use skep_ctl_operations::{
    cluster::{cluster, pinned_volumes},
    task::{Names, name, query::list},
};
use skep_objects::{
    https::is_proxy,
    task::is_alive,
    volumes::{Mounted, of_task, sticky::is_sticky_in},
};
use skep_proto::{
    local_data::{is_disposable, local_data},
    skep::NodeData,
    swarmkit::{Node, Service, Task, TaskState, list_tasks_request::Filters},
};

use super::stranded::{self, Change};

/// A task that leaves its node.
pub struct LeavingTask {
    pub id: String,
    pub name: String,
    pub node: String,
    /// The local volumes and bind mounts that its replacement will not have.
    pub data: Vec<String>,
    /// Whether it stops and waits for the node instead.
    pub is_sticky: bool,
    pub volumes: Vec<Mounted>,
    /// A volume for which it waits in the same way.
    pub pinned_volume: Option<String>,
    /// Whether its service has declared that it does not need its data.
    is_disposable: bool,
}

impl LeavingTask {
    /// Returns whether the task's replacement starts on another node without data that it needs:
    /// the task has local data, is not disposable, and is neither sticky nor bound to a pinned
    /// volume.
    pub fn leaves_needed_data(&self) -> bool {
        let waits = self.is_sticky || self.pinned_volume.is_some();
        !waits && !self.is_disposable && !self.data.is_empty()
    }
}

/// Lists the tasks that a drain of these nodes replaces elsewhere. Warns of the proxies that it
/// stops.
pub async fn leaving_tasks(
    connection: &Connection,
    nodes: &[Node],
) -> Result<Vec<LeavingTask>, Failure> {
    leaving_tasks_if(connection, nodes, |_| true).await
}

/// Lists tasks like `leaving_tasks`, for a change that stops only those for which `stops` is true.
pub async fn leaving_tasks_if(
    connection: &Connection,
    nodes: &[Node],
    stops: impl Fn(&Task) -> bool,
) -> Result<Vec<LeavingTask>, Failure> {
    let node_ids = nodes.iter().map(|node| node.id.clone()).collect();
    let mut tasks = list(connection, Filters { node_ids, ..Filters::default() }).await?;
    tasks.retain(stops);
    warn_about_proxies(&tasks, nodes);
    // Tasks of global services have no slot, and only stop.
    tasks.retain(|task| task.slot > 0 && task.desired_state <= TaskState::Running as i32);
    if tasks.is_empty() {
        return Ok(Vec::new());
    }
    let names = Names::of_tasks(connection, &tasks).await?;
    let sticky = sticky_services(connection).await?;
    let has_volumes = tasks.iter().any(|task| !of_task(task).is_empty());
    let pinned = if has_volumes { pinned_volumes(connection).await? } else { Vec::new() };
    let leaving = |task: &Task| LeavingTask {
        id: task.id.clone(),
        volumes: of_task(task),
        pinned_volume: of_task(task)
            .into_iter()
            .map(|volume| volume.name)
            .find(|name| pinned.iter().any(|pin| pin.name == *name && pin.node_id == task.node_id)),
        is_sticky: sticky.contains(&task.service_id),
        is_disposable: is_disposable(task.service_annotations.as_ref()),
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

fn warn_about_proxies(tasks: &[Task], nodes: &[Node]) {
    let proxies = Vec::from_iter(
        tasks.iter().filter(|task| is_alive(task) && is_proxy(task.spec.as_deref())),
    );
    for node in nodes.iter().filter(|node| proxies.iter().any(|task| task.node_id == node.id)) {
        eprintln!(
            "Warning: the proxy on {} stops, so host names that point only there go offline",
            one_line(node.name())
        );
    }
}

/// Fetches the IDs of the sticky services.
async fn sticky_services(connection: &Connection) -> Result<HashSet<String>, Failure> {
    let cluster = cluster(connection).await?;
    let services = Service::list(connection, Selection::default())
        .await
        .map_err(Failure::call("list services"))?;
    let is_sticky = |service: &Service| {
        service.spec.as_ref().is_some_and(|spec| is_sticky_in(|| Some(&cluster), spec))
    };
    Ok(services.into_iter().filter(is_sticky).map(|service| service.id).collect())
}

/// Warns of all data that a drain leaves behind, unless its volume is `moved`. Returns the data
/// that is not in named volumes.
pub async fn warn_about_drain(
    connection: &Connection,
    nodes: &[Node],
    leaving: &[LeavingTask],
    moved: &[String],
) -> Vec<NodeData> {
    warn_about_data(leaving);
    stranded::warn(connection, nodes, Change::Drain { leaving, moved }).await
}

/// Warns of each task that leaves data behind, or is down until its node is active again.
pub fn warn_about_data(tasks: &[LeavingTask]) {
    for LeavingTask { name, node, data, is_sticky, pinned_volume, .. } in tasks {
        let text = match (is_sticky, pinned_volume, data.join(" and ").as_str()) {
            (_, Some(volume), _) => format!(
                "{name} {}stops, and waits until {node} is active again or you move volume \
                 {volume}; see --move-volumes in 'skep node drain --help'",
                if *is_sticky { "is sticky: it " } else { "" }
            ),
            (true, ..) => format!(
                "{name} is sticky: it stops, and waits until {node} is active again or you release it"
            ),
            (false, None, "") => continue,
            (false, None, data) => format!(
                "{name} leaves {data} behind on {node}; on another node it starts without that data"
            ),
        };
        eprintln!("Warning: {}", one_line(&text));
    }
}

/// Fails if a task would start on another node without its data, unless the user accepts that.
pub fn confirm_left_data(leaving: &[LeavingTask]) -> Result<(), Failure> {
    let Some(task) = leaving.iter().find(|task| task.leaves_needed_data()) else { return Ok(()) };
    if question::is_accepted("Drain, and leave that data behind?")? {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "nothing was drained, because {} would start without its data; run 'skep node drain \
         --move-volumes {}', or add --leave-data-behind",
        task.name, task.node
    ))))
}
