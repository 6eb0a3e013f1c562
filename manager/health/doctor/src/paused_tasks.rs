//! Tasks whose containers stay paused. Their engines report them as running, and suspend their
//! health checks.

use skep_diagnosis::{Action, Finding, Id, Risk, title};
use skep_objects::{
    names,
    node::machines,
    task::{
        containers::{container_id, is_running},
        holder::{self, HELD_BY_LABEL},
    },
};
use skep_proto::swarmkit::{Node, Service, Task};

use super::{Facts, LISTED_MAX, objects};

/// Returns each task that a node reports as paused, with that node.
pub fn all<'f>(facts: &Facts<'f>) -> Vec<(&'f Task, &'f Node)> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let mut paused = Vec::new();
    for node in machines(tables) {
        for id in samples.of_node(node).iter().flat_map(|report| &report.paused_task_ids) {
            // A node speaks only for its own tasks.
            let task = tables.get_text::<Task>(id).filter(|task| task.node_id == node.id);
            paused.extend(task.filter(|task| is_running(task)).map(|task| (&**task, node)));
        }
    }
    paused
}

pub fn paused(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |(task, node): (&Task, &Node)| {
        let (name, host) = (names::task(task), names::hostname(node));
        let what = format!("{name} is paused on {host}, and answers no request");
        let id = container_id(task).filter(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let resume = id.map(|id| {
            let container = if holder::is_needed(task.spec.as_deref()) {
                format!("$(docker ps --quiet --filter label={HELD_BY_LABEL}={id})")
            } else {
                format!("{id:.12}")
            };
            Action::shell(Risk::None, format!("docker unpause {container}"))
        });
        let service = facts.tables.and_then(|all| all.get_text::<Service>(&task.service_id));
        Finding::problem(Id::TaskPaused, title!("a container is paused"), what)
            .advice(Risk::None, format!("A backup tool may have left it so. Run this on {host}:"))
            .actions(resume)
            .objects(service.map(|service| objects::service(service)))
    };
    all(facts).into_iter().take(LISTED_MAX).map(finding).collect()
}
