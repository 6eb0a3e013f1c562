//! Containers that are no tasks, and write to the data of one. They are not Skep's to stop.

use std::collections::BTreeMap;

use skep_diagnosis::{Action, Finding, Id, Risk, finding::command, title};
use skep_objects::{containers::tasks_of, names, node::machines, quote::bare, task::is_alive};
use skep_proto::{
    skep::{ForeignWriter, ServiceHealth, service_health::Level},
    swarmkit::{Node, Service, Task},
};

use super::{Facts, LISTED_MAX, objects};

/// A foreign writer, with the service and the node of its data.
pub struct Writer<'f> {
    reported: &'f ForeignWriter,
    service: &'f Service,
    node: &'f Node,
}

impl Writer<'_> {
    fn describe(&self) -> String {
        let ForeignWriter { container_name, data, .. } = self.reported;
        format!(
            "container {} on {} is no task, and writes to {} of service {}",
            bare(container_name),
            names::hostname(self.node),
            bare(data),
            names::service(self.service)
        )
    }
}

/// Returns the writers by the ID of the service. It must run on their node, or be about to.
pub fn by_service<'f>(facts: &Facts<'f>) -> BTreeMap<&'f str, Vec<Writer<'f>>> {
    let mut all = BTreeMap::<&str, Vec<Writer>>::new();
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return all };
    for node in machines(tables) {
        for reported in samples.of_node(node).iter().flat_map(|report| &report.foreign_writers) {
            let task = tables.get_text::<Task>(&reported.task_id);
            let service = task.and_then(|task| tables.get_text::<Service>(&task.service_id));
            let is_here = |task: &Task| task.node_id == node.id && is_alive(task);
            if let Some(service) = service.filter(|service| tasks_of(tables, service).any(is_here))
            {
                all.entry(&service.id).or_default().push(Writer { reported, service, node });
            }
        }
    }
    all
}

/// Records the writers in the health of a service. They are often why its tasks fail.
pub fn add_to_health(health: &mut ServiceHealth, all: &BTreeMap<&str, Vec<Writer<'_>>>) {
    let Some(writers) = all.get(health.service_id.as_str()) else { return };
    health.set_level(Level::Problem);
    "another container writes to its data".clone_into(&mut health.summary);
    health.foreign_writers = writers.iter().take(LISTED_MAX).map(Writer::describe).collect();
}

pub fn foreign_writers(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |writer: Writer<'_>| {
        let (name, host) = (&writer.reported.container_name, names::hostname(writer.node));
        let advice = if writer.reported.is_copy {
            format!(
                "'docker compose up' has started the service a second time, which can damage its \
                 data. Use 'skep up' from now on, and run this on {host}:"
            )
        } else {
            format!(
                "If both are meant to write there, deploy that container with Skep too. If only \
                 it is, give the service a read-only mount. Otherwise run this on {host}:"
            )
        };
        // With `restart: always`, a stopped container would return at the next boot.
        let commands = [&["update", "--restart", "no"][..], &["stop"]].map(|action| {
            let words = ["docker"].into_iter().chain(action.iter().copied());
            Action::shell(Risk::StopsTasks, command(words.chain([name.as_str()])))
        });
        let title = title!("another container writes to the data of a service");
        Finding::problem(Id::ForeignWriter, title, writer.describe())
            .advice(Risk::None, advice)
            .actions(commands)
            .objects([objects::service(writer.service)])
            .parts([name])
    };
    by_service(facts).into_values().flatten().take(LISTED_MAX).map(finding).collect()
}
