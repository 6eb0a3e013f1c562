//! The volume names that services and tasks may mount, now or later. In doubt a name counts.

use std::collections::BTreeSet;

use skep_objects::{
    task::{is_alive, is_on_worker},
    volumes::{mounts, service_name, spec_name},
};
use skep_proto::swarmkit::{Service, Task, TaskSpec, mount::Type};
use skep_store::Tables;

#[derive(Default)]
pub struct MountedNames {
    exact: BTreeSet<String>,
    /// The beginning and the end of each name with a template that differs between tasks.
    patterns: BTreeSet<(String, String)>,
}

impl MountedNames {
    /// Collects the names of the volumes that services and live tasks mount. A service's previous
    /// spec counts too, because a rollback needs its volumes.
    pub fn of(tables: &Tables) -> MountedNames {
        let mut names = MountedNames::default();
        for service in tables.all::<Service>() {
            for spec in service.spec.iter().chain(&service.previous_spec) {
                names.add_spec(spec.task.as_deref(), spec_name(spec));
            }
        }
        for task in tables.all::<Task>().filter(|task| is_alive(task) || is_on_worker(task)) {
            names.add_spec(task.spec.as_deref(), service_name(task));
        }
        names
    }

    pub fn contains(&self, name: &str) -> bool {
        let matches =
            |(start, end): &(String, String)| name.starts_with(start) && name.ends_with(end);
        self.exact.contains(name) || self.patterns.iter().any(matches)
    }

    fn add_spec(&mut self, spec: Option<&TaskSpec>, service: &str) {
        for mount in mounts(spec).iter().filter(|mount| mount.r#type() == Type::Volume) {
            self.add(&mount.source, service);
        }
    }

    fn add(&mut self, source: &str, service: &str) {
        let mut parts = source.split("{{");
        let mut start = parts.next().unwrap_or_default().to_owned();
        let mut end: Option<String> = None;
        for part in parts {
            let (field, text) = part.split_once("}}").unwrap_or((part, ""));
            if field.trim_matches([' ', '-']) == ".Service.Name" {
                end.as_mut().unwrap_or(&mut start).extend([service, text]);
            } else {
                end = Some(text.to_owned());
            }
        }
        match end {
            Some(end) => self.patterns.insert((start, end)),
            None => self.exact.insert(start),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_stands_for_the_names_of_all_tasks() {
        for (source, name, expected) in [
            ("data", "data", true),
            ("data", "data-1", false),
            ("data-{{.Task.Slot}}", "data-700", true),
            ("data-{{.Task.Slot}}", "logs-1", false),
            ("{{ .Service.Name }}-data", "db-data", true),
            ("{{ .Service.Name }}-data", "old-data", false),
            ("{{.Node.Hostname}}-{{.Service.Name}}", "node-1-db", true),
        ] {
            let mut names = MountedNames::default();
            names.add(source, "db");
            assert_eq!(names.contains(name), expected, "{source} {name}");
        }
    }
}
