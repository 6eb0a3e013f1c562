//! The allocator's queue of dirty objects.

use std::collections::{BTreeSet, HashMap, hash_map::Entry};

use skep_proto::ids::{NetworkId, NodeId, ServiceId, TaskId};

use super::pass::Item;

/// Dirty objects, in order of their dependencies.
#[derive(Default)]
pub(super) struct Dirty {
    pub networks: BTreeSet<NetworkId>,
    pub services: BTreeSet<ServiceId>,
    /// A task that has its node waits for the node's load balancer, so these come first.
    pub nodes: BTreeSet<NodeId>,
    pub tasks: BTreeSet<TaskId>,
    /// Items being processed, and whether they became dirty again. An item is in one pass at a
    /// time, so its last result is valid.
    in_flight: HashMap<Item, bool>,
}

impl Dirty {
    /// Queues the item.
    pub fn insert(&mut self, item: Item) {
        match item {
            Item::Network(id) => self.networks.insert(id),
            Item::Service(id) => self.services.insert(id),
            Item::Node(id) => self.nodes.insert(id),
            Item::Task(id) => self.tasks.insert(id),
        };
    }

    /// Drops the item from the queue.
    pub fn remove(&mut self, item: &Item) {
        match item {
            Item::Network(id) => self.networks.remove(id),
            Item::Service(id) => self.services.remove(id),
            Item::Node(id) => self.nodes.remove(id),
            Item::Task(id) => self.tasks.remove(id),
        };
    }

    /// Takes the next item that is not being processed.
    pub fn pop(&mut self) -> Option<Item> {
        loop {
            let item = self.first()?;
            match self.in_flight.entry(item) {
                Entry::Occupied(mut again) => {
                    again.insert(true);
                }
                Entry::Vacant(entry) => {
                    entry.insert(false);
                    return Some(item);
                }
            }
        }
    }

    /// Marks the item as processed, and queues it again if it changed in the meantime.
    pub fn finished(&mut self, item: Item) {
        if self.in_flight.remove(&item) == Some(true) {
            self.insert(item);
        }
    }

    fn first(&mut self) -> Option<Item> {
        let networks = self.networks.pop_first().map(Item::Network);
        networks
            .or_else(|| self.services.pop_first().map(Item::Service))
            .or_else(|| self.nodes.pop_first().map(Item::Node))
            .or_else(|| self.tasks.pop_first().map(Item::Task))
    }
}
