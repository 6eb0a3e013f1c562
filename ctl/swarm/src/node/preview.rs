//! Dry runs of changes to a node: the tasks that would have to leave it.

use skep_ctl_base::{
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    resolve::resolve_node,
    session::Session,
};
use skep_ctl_operations::task::{Names, name, query::list};
use skep_objects::{constraint::Constraints, task::is_alive};
use skep_proto::swarmkit::{
    Node, NodeSpec, Service, Task, list_tasks_request::Filters, node_spec::Availability,
};

use super::left_behind::{leaving_tasks, warn_about_data};

/// Prints the tasks that would stop if the nodes were removed.
pub async fn removal(session: Session, nodes: &[String]) -> Result<(), Failure> {
    change(session, nodes, |spec| spec.set_availability(Availability::Drain)).await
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
    let names = Names::all(connection).await?;
    for given in nodes {
        let mut node = resolve_node(connection, given).await?;
        let spec = node.spec.get_or_insert_default();
        edit(spec);
        node.role = spec.desired_role;
        let filters = Filters { node_ids: vec![node.id.clone()], ..Filters::default() };
        let mut tasks = list(connection, filters).await?;
        tasks.retain(|task| is_alive(task) && must_leave(task, &node, &services));
        let mut stopped = Vec::from_iter(tasks.iter().map(|task| name(task, &names)));
        stopped.sort();
        let listed = if stopped.is_empty() { "No task".to_owned() } else { stopped.join(", ") };
        output.line(one_line(&format!("{listed} would have to leave {}.", node.name())))?;
        let mut leaving = leaving_tasks(connection, &[node]).await?;
        leaving.retain(|task| stopped.contains(&task.name));
        warn_about_data(&leaving);
    }
    Ok(())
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
