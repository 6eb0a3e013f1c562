//! Finds the running tasks of this machine that have no DNS name.
//!
//! An engine publishes a task's name in all of its networks, before it reports the task as running.
//! So one overlay network is asked for each task.

use std::collections::BTreeMap;

use skep_objects::task::{is_attachment, is_wanted, state};
use skep_proto::{
    network::is_ingress,
    pairing::partner_id,
    swarmkit::{Network, Node, Task, TaskState},
};
use skep_store::{By, Tables};

use crate::engine::LocalEngine;

/// The IDs of tasks, by the ID of the network in which their names are looked for.
type Expected = BTreeMap<String, Vec<String>>;

/// Returns the tasks on this daemon's engine that must have a DNS name.
pub fn expected(tables: &Tables, daemon_id: &str) -> Expected {
    let mut expected = Expected::new();
    let daemon = tables.get_text::<Node>(daemon_id);
    let Some(engine_id) = daemon.and_then(|node| partner_id(node)?.parse().ok()) else {
        return expected;
    };
    for task in tables.find::<Task>(By::Node(engine_id)) {
        if state(task) != TaskState::Running as i32 || !is_wanted(task) || is_attachment(task) {
            continue;
        }
        let mut networks = task.networks.iter().filter_map(|attached| attached.network.as_deref());
        if let Some(network) = networks.find(|network| has_names(network)) {
            expected.entry(network.id.clone()).or_default().push(task.id.clone());
        }
    }
    expected
}

fn has_names(network: &Network) -> bool {
    let is_overlay = network.driver_state.as_ref().is_some_and(|driver| driver.name == "overlay");
    is_overlay && !is_ingress(network)
}

/// Returns the IDs of the expected tasks that the engine does not list.
pub async fn missing(engine: &dyn LocalEngine, expected: Expected) -> Vec<String> {
    let mut missing = Vec::new();
    for (network_id, task_ids) in expected {
        if let Some(named) = engine.named_tasks(&network_id).await {
            missing.extend(task_ids.into_iter().filter(|id| !named.contains(id)));
        }
    }
    missing
}

#[cfg(test)]
mod tests;
