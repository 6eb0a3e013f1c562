//! The overlay networks of a worker, as a Docker Engine keeps them.
//!
//! An engine creates a network for its first task there, with the address that it knows for its
//! node at that moment. It keeps that address for as long as any task uses the network.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use skep_agent::{
    executor::Assignments,
    simulated::{SimulatedNode, Witness},
};
use skep_proto::swarmkit::{NetworkAttachment, Node, TaskState, assignment::Item};
use tokio::time::Instant;

/// An engine forgets a withdrawn address only after it has tried to delete the network.
const DELETION_TIME: Duration = Duration::from_millis(300);

#[derive(Default)]
pub struct Overlays(Mutex<State>);

/// Networks and tasks are named by their IDs.
#[derive(Default)]
struct State {
    /// The addresses in the last message of the session.
    offered: BTreeMap<String, String>,
    /// The addresses that the session no longer offers, each with the time of its withdrawal.
    withdrawn: BTreeMap<String, (String, Instant)>,
    /// The addresses of the networks that exist.
    created: BTreeMap<String, String>,
    networks_of_tasks: BTreeMap<String, Vec<String>>,
}

/// A task that has not ended, with a network of it and the node's address there.
pub struct AddressInUse {
    pub task_id: String,
    pub network_id: String,
    pub address: String,
}

impl Overlays {
    pub fn in_use(&self, node: &SimulatedNode) -> Vec<AddressInUse> {
        let mut state = self.0.lock();
        state.delete_unused(node);
        let mut in_use = Vec::new();
        for (task_id, networks) in &state.networks_of_tasks {
            for (network_id, address) in &state.created {
                if networks.contains(network_id) {
                    let [task_id, network_id, address] =
                        [task_id, network_id, address].map(String::clone);
                    in_use.push(AddressInUse { task_id, network_id, address });
                }
            }
        }
        in_use
    }
}

impl State {
    fn delete_unused(&mut self, node: &SimulatedNode) {
        if self.networks_of_tasks.is_empty() {
            return;
        }
        let tasks = node.tasks();
        self.networks_of_tasks.retain(|id, _| {
            tasks.iter().any(|(task, state)| task.id.as_str() == id && *state <= TaskState::Running)
        });
        let is_used = |id: &String| self.networks_of_tasks.values().any(|ids| ids.contains(id));
        self.created.retain(|id, _| is_used(id));
    }

    /// Creates the networks that tasks need. Without an address, a task waits for the next message.
    fn create_missing(&mut self) {
        self.withdrawn.retain(|_, (_, at)| at.elapsed() < DELETION_TIME);
        for id in self.networks_of_tasks.values().flatten() {
            let withdrawn = self.withdrawn.get(id).map(|(address, _)| address);
            if let Some(address) = withdrawn.or(self.offered.get(id)) {
                self.created.entry(id.clone()).or_insert_with(|| address.clone());
            }
        }
    }
}

impl Witness for Overlays {
    fn configured(&self, node: &SimulatedNode, stored: &Node) {
        let mut state = self.0.lock();
        state.delete_unused(node);
        let offered = addresses(&stored.attachments);
        for (id, address) in std::mem::replace(&mut state.offered, offered) {
            if state.offered.get(&id) != Some(&address) {
                state.withdrawn.insert(id, (address, Instant::now()));
            }
        }
        state.create_missing();
    }

    fn assigned(&self, node: &SimulatedNode, assignments: &Assignments) {
        let mut state = self.0.lock();
        state.delete_unused(node);
        let (Assignments::Complete(changes) | Assignments::Incremental(changes)) = assignments;
        for change in changes {
            let item = change.assignment.as_ref().and_then(|assignment| assignment.item.as_ref());
            if let Some(Item::Task(task)) = item {
                let networks = addresses(&task.networks).into_keys().collect();
                state.networks_of_tasks.insert(task.id.clone(), networks);
            }
        }
        state.create_missing();
    }
}

/// Returns the first address of each attachment, by the ID of its network.
fn addresses(attachments: &[NetworkAttachment]) -> BTreeMap<String, String> {
    let entry = |attachment: &NetworkAttachment| {
        Some((attachment.network.as_ref()?.id.clone(), attachment.addresses.first()?.clone()))
    };
    attachments.iter().filter_map(entry).collect()
}
