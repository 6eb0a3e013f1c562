//! The scheduler as tables: nodes and tasks in, placements and explanations out. Only `store` and
//! `local_ports` need a store.

mod filters;
mod local_ports;
mod properties;
mod resources;
mod sharing;
mod spreading;
mod store;
mod volumes;
mod waiting;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

pub(super) use skep_proto::swarmkit::{
    GenericResource, Node, Platform, Task, TaskState, TaskStatus, task_spec::Runtime,
};

pub(super) use self::{filters::publishing, resources::counted};
use super::{Decision, SchedulerState};
pub(super) use crate::testing::*;

/// A state with a clock, and what it decided.
pub(super) struct Cluster {
    pub state: SchedulerState,
    pub now: SystemTime,
}

impl Cluster {
    pub fn of(nodes: impl IntoIterator<Item = Node>) -> Cluster {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let mut cluster = Cluster { state: SchedulerState::default(), now };
        nodes.into_iter().for_each(|node| cluster.put_node(node));
        cluster
    }

    pub fn put_node(&mut self, node: Node) {
        self.state.put_node(node.id.parse().unwrap(), Arc::new(node));
    }

    pub fn put(&mut self, task: Task) {
        self.state.put_task(task.id.parse().unwrap(), &task, self.now);
    }

    pub fn pass(&mut self, by: Duration) {
        self.now += by;
    }

    /// Decides until nothing more is to be decided.
    pub fn decide(&mut self) -> Vec<Decision> {
        let mut all = Vec::new();
        loop {
            let some = self.state.decide(self.now, 100);
            if some.is_empty() {
                return all;
            }
            all.extend(some);
        }
    }

    /// Runs the scheduler, and returns one line for each decision: "web.1 -> n1", "web.2 waits: …",
    /// "web.3 stops".
    pub fn lines(&mut self) -> Vec<String> {
        self.decide().iter().map(line).collect()
    }

    /// Puts tasks of a service in and says how many each node got.
    pub fn spread(&mut self, tasks: impl IntoIterator<Item = Task>) -> BTreeMap<String, usize> {
        tasks.into_iter().for_each(|task| self.put(task));
        let mut counts = BTreeMap::new();
        for decision in self.decide() {
            if let Decision::Assign { node, .. } = decision {
                *counts.entry(node.to_string()).or_default() += 1;
            }
        }
        counts
    }
}

pub(super) fn line(decision: &Decision) -> String {
    match decision {
        Decision::Assign { task, node, claimed, .. } if claimed.is_empty() => {
            format!("{task} -> {node}")
        }
        Decision::Assign { task, node, claimed, .. } => {
            let claimed: Vec<String> = claimed.iter().map(generic_text).collect();
            format!("{task} -> {node} with {}", claimed.join(" "))
        }
        Decision::Wait { task, text } => format!("{task} waits: {text}"),
        Decision::Stop { task } => format!("{task} stops"),
    }
}

pub(super) fn generic_text(resource: &GenericResource) -> String {
    use skep_proto::swarmkit::generic_resource::Resource;
    match resource.resource.as_ref().unwrap() {
        Resource::NamedResourceSpec(named) => format!("{}={}", named.kind, named.value),
        Resource::DiscreteResourceSpec(discrete) => format!("{}:{}", discrete.kind, discrete.value),
    }
}

/// `count` tasks of a service, made by `make` from its plain task.
pub(super) fn replicas(service: &str, count: u64, make: impl Fn(Task) -> Task) -> Vec<Task> {
    (1..=count).map(|slot| make(task(&format!("{service}.{slot}")))).collect()
}

pub(super) fn counts(pairs: &[(&str, usize)]) -> BTreeMap<String, usize> {
    pairs.iter().map(|(node, count)| ((*node).to_owned(), *count)).collect()
}
