//! Containers that are no tasks, and write to the data of one. They are not Skep's to stop.

use std::{collections::BTreeMap, path::Path};

use skep_diagnosis::{Action, Finding, Id, Risk, Severity, finding::command, title};
use skep_objects::{
    names,
    node::machines,
    quote::bare,
    task::{containers::tasks_of, is_alive},
    volumes::mounts,
};
use skep_placement::{pins, sticky_slots};
use skep_proto::{
    skep::{ForeignWriter, ServiceHealth, foreign_writer::Kind, service_health::Level},
    swarmkit::{Mount, Node, Service, Task},
};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, objects};

/// A foreign writer, with the service and the node of its data.
pub struct Writer<'f> {
    reported: &'f ForeignWriter,
    service: &'f Service,
    node: &'f Node,
}

impl Writer<'_> {
    /// Whether the service writes to the reported data on that node, or would when it is started.
    fn has_data_of_service(&self, tables: &Tables) -> bool {
        let Writer { reported, service, node } = self;
        let is_here = |task: &Task| task.node_id == node.id && is_alive(task);
        let runs_here = || tasks_of(tables, service).any(is_here);
        if reported.kind() != Kind::Copy {
            return runs_here();
        }

        let is_mounted = |mount: &Mount| {
            let source = Path::new(&mount.source);
            !mount.readonly && source.starts_with(&reported.data)
        };
        let stays_here = || {
            // A slot whose record cannot be read may be here.
            let Ok(slots) = sticky_slots::list(tables, &reported.service_name) else { return true };
            slots.iter().any(|slot| slot.node_id == node.id)
                || pins::is_pinned_on(tables, &reported.data, &node.id)
        };
        mounts(service.task_spec()).iter().any(is_mounted) && (runs_here() || stays_here())
    }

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

/// Returns the writers by the ID of the service, each service's copies first.
pub fn by_service<'f>(facts: &Facts<'f>) -> BTreeMap<&'f str, Vec<Writer<'f>>> {
    let mut all = BTreeMap::<&str, Vec<Writer>>::new();
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return all };
    for node in machines(tables) {
        for reported in samples.of_node(node).iter().flat_map(|report| &report.foreign_writers) {
            let service = tables.find_one::<Service>(By::Name(reported.service_name.clone()));
            let writer = service.map(|service| Writer { reported, service, node });
            if let Some(writer) = writer.filter(|writer| writer.has_data_of_service(tables)) {
                all.entry(&writer.service.id).or_default().push(writer);
            }
        }
    }
    all.values_mut().for_each(|writers| writers.sort_by_key(|it| it.reported.kind() != Kind::Copy));
    all
}

/// Records the writers in the health of a service. They are often why its tasks fail.
pub fn add_to_health(health: &mut ServiceHealth, all: &BTreeMap<&str, Vec<Writer<'_>>>) {
    let writers = all.get(health.service_id.as_str()).into_iter().flatten();
    let writers = Vec::from_iter(writers.filter(|it| it.reported.kind() != Kind::Neighbour));
    let Some(first) = writers.first() else { return };
    health.set_level(Level::Problem);
    "another container writes to its data".clone_into(&mut health.summary);
    health.has_compose_copy = first.reported.kind() == Kind::Copy;
    health.foreign_writers = writers.into_iter().take(LISTED_MAX).map(Writer::describe).collect();
}

pub fn foreign_writers(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |writer: Writer<'_>| {
        let (name, host) = (&writer.reported.container_name, names::hostname(writer.node));
        let kind = writer.reported.kind();
        let severity = if kind == Kind::Neighbour { Severity::Warning } else { Severity::Problem };
        let advice = if kind == Kind::Copy {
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
        Finding::new(Id::ForeignWriter, severity, title, writer.describe())
            .advice(Risk::None, advice)
            .actions(commands)
            .objects([objects::service(writer.service)])
            .parts([name])
    };
    let mut writers = Vec::from_iter(by_service(facts).into_values().flatten());
    writers.sort_by_key(|writer| writer.reported.kind() == Kind::Neighbour);
    writers.into_iter().take(LISTED_MAX).map(finding).collect()
}
