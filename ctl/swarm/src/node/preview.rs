//! Dry runs of changes to a node: the tasks that would have to leave it.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    resolve::resolve_node,
    session::Session,
};
use skep_ctl_operations::task::{Names, name, query::list};
use skep_objects::{
    node::{constraint::Constraints, is_drained},
    task::is_alive,
};
use skep_proto::swarmkit::{
    Node, NodeSpec, Service, Task, list_tasks_request::Filters, node_spec::Availability,
};

use super::{
    left_behind::{leaving_tasks_if, warn_about_data, warn_about_drain},
    stranded::{self, Change},
};

const UNCHECKED: &str = "Note: a dry run does not check whether the managers would accept this.";

/// Prints the tasks that would stop if the nodes were removed, and the data that would be lost.
pub async fn removal(mut session: Session, nodes: &[String]) -> Result<(), Failure> {
    let Session { connection, output } = &mut session;
    for given in nodes {
        let node = resolve_node(connection, given).await?;
        output.line(summary(&stopped_tasks(connection, &node, |_| true).await?, &node))?;
        stranded::warn(connection, std::slice::from_ref(&node), Change::Removal).await;
    }
    eprintln!("{UNCHECKED}");
    Ok(())
}

/// Prints the tasks that would stop after this change of each node, and warns about their data.
pub async fn change(
    mut session: Session,
    nodes: &[String],
    edit: impl Fn(&mut NodeSpec),
) -> Result<(), Failure> {
    let Session { connection, output } = &mut session;
    let services = Service::list(connection, Selection::default()).await;
    let services = services.map_err(Failure::call("list services"))?;

    for given in nodes {
        let mut node = resolve_node(connection, given).await?;
        let spec = node.spec.get_or_insert_default();
        edit(spec);
        node.role = spec.desired_role;
        let stops = |task: &Task| must_leave(task, &node, &services);
        let stopped = stopped_tasks(connection, &node, stops).await?;
        output.line(summary(&stopped, &node))?;
        let leaving = leaving_tasks_if(connection, std::slice::from_ref(&node), stops).await?;
        if is_drained(&node) {
            warn_about_drain(connection, std::slice::from_ref(&node), &leaving, &[]).await;
        } else {
            warn_about_data(&leaving);
        }
    }
    eprintln!("{UNCHECKED}");
    Ok(())
}

async fn stopped_tasks(
    connection: &Connection,
    node: &Node,
    must_stop: impl Fn(&Task) -> bool,
) -> Result<Vec<String>, Failure> {
    let filters = Filters { node_ids: vec![node.id.clone()], ..Filters::default() };
    let tasks = list(connection, filters).await?;
    let names = Names::of_tasks(connection, &tasks).await?;
    let tasks = tasks.iter().filter(|task| is_alive(task) && must_stop(task));
    let mut stopped = Vec::from_iter(tasks.map(|task| name(task, &names)));
    stopped.sort();
    Ok(stopped)
}

fn summary(stopped: &[String], node: &Node) -> String {
    let listed = if stopped.is_empty() { "No task".to_owned() } else { stopped.join(", ") };
    one_line(&format!("{listed} would have to leave {}.", node.name()))
}

fn must_leave(task: &Task, node: &Node, services: &[Service]) -> bool {
    // An update that only changes the constraints leaves the old ones in the task.
    let service = services.iter().find(|service| service.id == task.service_id);
    let spec = service.and_then(|service| service.spec.as_ref()?.task.as_deref());
    match node.spec.as_ref().map(NodeSpec::availability).unwrap_or_default() {
        Availability::Drain => true,
        Availability::Pause if task.slot > 0 => false,
        _ => spec.is_some_and(|spec| !Constraints::of(spec).matches(node)),
    }
}
