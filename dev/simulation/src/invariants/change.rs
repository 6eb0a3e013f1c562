//! The changes that one step of the simulation has committed, and their descriptions.

use std::{collections::BTreeSet, sync::Arc};

use skep_objects::{names::hostname, node::desired_role};
use skep_proto::swarmkit::{
    ContainerSpec, Node, Service, Task, TaskSpec, TaskState, Volume, service_spec::Mode,
    task_spec::Runtime,
};
use skep_records::volumes::operations;
use skep_store::{Object, Tables};

use crate::{timeline, world::World};

/// The state before and after a step. Mostly there is one commit between them.
pub struct Change<'a> {
    pub world: &'a World,
    pub old: &'a Tables,
    pub new: &'a Tables,
    /// The tasks of a restored backup, whose states may be outdated.
    pub restored: &'a BTreeSet<String>,
}

impl Change<'_> {
    /// The old and the new version of each object that was created, changed or removed.
    pub fn of<T: Object>(&self) -> impl Iterator<Item = (Option<&T>, Option<&T>)> {
        let written = self.new.all::<T>().map(|new| (self.old.get_text::<T>(new.id()), Some(new)));
        let removed = self.old.all::<T>().filter(|old| self.new.get_text::<T>(old.id()).is_none());
        let version = |object: Option<&Arc<T>>| object?.meta()?.version;
        let all = written.chain(removed.map(|old| (Some(old), None)));
        let changed = all.filter(move |(old, new)| version(*old) != version(*new));
        changed.map(|(old, new)| (old.map(Arc::as_ref), new.map(Arc::as_ref)))
    }

    /// Adds the changes to the timeline.
    pub fn record(&self) {
        self.record_kind(describe_node);
        self.record_kind(describe_service);
        self.record_kind(|volume| describe_volume(self.new, volume));
        let (old, new) = (operations(self.old), operations(self.new));
        for one in new.iter().filter(|one| !old.contains(one)) {
            timeline::record(
                "store",
                format_args!(
                    "volume operation {}, {}: {} {}",
                    one.number,
                    one.purpose(),
                    one.phase().word(),
                    one.message
                ),
            );
        }
        self.record_kind(|task| describe_task(self.new, task));
    }

    fn record_kind<T: Object>(&self, describe: impl Fn(&T) -> String) {
        for (old, new) in self.of::<T>() {
            match (old.map(&describe), new.map(&describe)) {
                (old, Some(new)) if old.as_ref() != Some(&new) => timeline::record("store", new),
                (Some(old), None) => timeline::record("store", format_args!("removed {old}")),
                _ => {}
            }
        }
    }
}

pub fn state(task: &Task) -> TaskState {
    task.status.as_ref().map_or(TaskState::New, |status| status.state())
}

pub fn mode(service: &Service) -> Option<&Mode> {
    service.spec.as_ref()?.mode.as_ref()
}

pub fn task_spec(service: &Service) -> Option<&TaskSpec> {
    service.spec.as_ref()?.task.as_deref()
}

pub fn container(spec: Option<&TaskSpec>) -> Option<&ContainerSpec> {
    match spec?.runtime.as_ref()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}

pub fn image(spec: Option<&TaskSpec>) -> &str {
    container(spec).map_or("", |container| &container.image)
}

/// `SERVICE.SLOT.ID` with a short ID.
pub fn task_name(task: &Task) -> String {
    let service = task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
    format!("{service}.{}.{:.6}", task.slot, task.id)
}

pub fn describe_task(tables: &Tables, task: &Task) -> String {
    let node = tables.get_text::<Node>(&task.node_id).map_or("no node", |node| hostname(node));
    let (name, image) = (task_name(task), image(task.spec.as_deref()));
    let error = task.status.as_ref().map_or("", |status| &status.err);
    let labels = task.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    let notes: Vec<&str> =
        labels.map(String::as_str).chain([error]).filter(|note| !note.is_empty()).collect();
    format!(
        "task {name} {image} on {node}: {:?}, desired {:?} {notes:?}",
        state(task),
        task.desired_state()
    )
}

fn describe_volume(tables: &Tables, volume: &Volume) -> String {
    let host = |id| tables.get_text::<Node>(id).map_or("no node", |node| hostname(node));
    let states = volume.publish_status.iter().map(|status| (host(&status.node_id), status.state()));
    format!("volume {}: {:?}", volume.name().unwrap_or_default(), Vec::from_iter(states))
}

fn describe_node(node: &Node) -> String {
    let state = node.status.as_ref().map(|status| status.state()).unwrap_or_default();
    let spec = node.spec.clone().unwrap_or_default();
    let (availability, labels) = (spec.availability(), spec.annotations.unwrap_or_default().labels);
    let (name, role, desired) = (hostname(node), node.role(), desired_role(node));
    format!(
        "node {name} {}: {state:?}, {availability:?}, {role:?}, desired {desired:?} {labels:?}",
        node.id
    )
}

fn describe_service(service: &Service) -> String {
    let spec = service.spec.clone().unwrap_or_default();
    let task = task_spec(service).cloned().unwrap_or_default();
    let script =
        container(Some(&task)).and_then(|container| container.labels.values().next().cloned());

    let mut words = vec![format!("{} {:?}", image(Some(&task)), script.unwrap_or_default())];
    words.extend(spec.mode.map(|mode| format!("{mode:?}")));
    words.extend(spec.update.map(|update| {
        format!(
            "{:?}, {} at a time, {:?}",
            update.order(),
            update.parallelism,
            update.failure_action()
        )
    }));
    words.extend(task.placement.into_iter().flat_map(|placement| placement.constraints));
    words.extend(
        task.resources
            .and_then(|all| all.reservations)
            .map(|reserved| format!("{} MiB", reserved.memory_bytes >> 20)),
    );
    words.extend(
        spec.endpoint
            .iter()
            .flat_map(|endpoint| &endpoint.ports)
            .map(|port| format!("{:?} port", port.publish_mode())),
    );
    let labels = service.annotations().into_iter().flat_map(|annotations| &annotations.labels);
    words.extend(
        labels.filter_map(|(key, value)| Some(format!("{}={value}", key.strip_prefix("skep.")?))),
    );
    words.extend(
        service
            .job_status
            .and_then(|status| status.job_iteration)
            .map(|run| format!("iteration {}", run.index)),
    );
    words.extend(service.update_status.as_ref().map(|status| status.message.clone()));

    format!("service {}: {}", service.name().unwrap_or_default(), words.join(", "))
}
