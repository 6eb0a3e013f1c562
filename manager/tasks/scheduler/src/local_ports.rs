//! Counts ports on one address as host ports. They belong to a service and not to its tasks: they
//! change without a new task, and the service keeps them on a node while a task is replaced.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use skep_objects::network::local_ports::{self, LocalPort};
use skep_proto::{ids::Id, swarmkit::Service};
use skep_store::Tables;

use crate::{
    nodes::NodeIndex,
    requirements::{HostPort, Requirements},
    state::SchedulerState,
};

/// The name and the ports of each service that has ports on one address.
pub type PortsByService = HashMap<Id, (String, Vec<LocalPort>)>;

/// The ports on one address that are held on a node.
#[derive(Clone, Debug, Default)]
pub struct LocalPorts {
    /// All nodes share this map.
    pub(crate) by_service: Arc<PortsByService>,
    /// The services that hold their ports on this node.
    pub(crate) publishers: BTreeSet<Id>,
}

impl LocalPorts {
    /// Returns the ports that a task needs on this node, and that its service does not hold yet.
    pub fn needed(&self, requirements: &Requirements) -> &[LocalPort] {
        let service = requirements.service.filter(|id| !self.publishers.contains(id));
        service.and_then(|id| self.by_service.get(&id)).map_or(&[], |(_, ports)| ports)
    }

    /// Returns the name of another service and its port, if that port conflicts with the task's.
    pub fn conflict(&self, requirements: &Requirements) -> Option<(&str, &LocalPort)> {
        let (own, needed) = (requirements.service?, self.needed(requirements));
        if needed.is_empty() && requirements.ports.is_empty() {
            return None;
        }
        let needed = BTreeSet::from_iter(needed.iter().map(LocalPort::socket));
        let conflicts = |port: &&LocalPort| {
            needed.contains(&port.socket()) || requirements.ports.contains(&port.key())
        };
        self.publishers.iter().filter(|id| **id != own).find_map(|id| {
            let (name, ports) = self.by_service.get(id)?;
            Some((name.as_str(), ports.iter().find(conflicts)?))
        })
    }

    /// Returns the host-mode ports that must be free for the task.
    pub fn host_ports(&self, requirements: &Requirements) -> impl Iterator<Item = HostPort> {
        let needed = self.needed(requirements).iter().map(LocalPort::key);
        requirements.ports.iter().copied().chain(needed)
    }
}

impl SchedulerState {
    /// Reads from the store which services hold their ports on which nodes.
    pub(crate) fn load_local_ports(&mut self, tables: &Tables) {
        let mut by_service = PortsByService::new();
        let mut publishers = HashMap::<NodeIndex, BTreeSet<Id>>::new();
        for service in tables.all::<Service>() {
            let ports = local_ports::of_service(service);
            let Some(id) = service.id.parse().ok().filter(|_| !ports.is_empty()) else { continue };
            let stored = local_ports::nodes_of(tables, service).into_iter();
            let stored = stored.filter_map(|node| self.nodes.index_of(&node.parse().ok()?));
            // These include the decisions that are not written yet.
            let decided = self.services.get(&id).into_iter().flat_map(HashMap::keys).copied();
            for node in stored.chain(decided) {
                publishers.entry(node).or_default().insert(id);
            }
            by_service.insert(id, (skep_objects::names::service(service).to_owned(), ports));
        }

        self.are_local_ports_stale = false;
        for node in self.nodes.set_local_ports(by_service, publishers) {
            self.touch(node);
        }
    }
}
