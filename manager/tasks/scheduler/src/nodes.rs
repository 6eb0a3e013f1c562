//! The scheduler's view of the nodes: the objects and their free resources.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use skep_proto::{
    ids::{Id, NodeId, TaskId},
    swarmkit::{GenericResource, Node, Resources},
};

use super::requirements::{GroupSpec, HostPort, Requirements};
use crate::{
    local_ports::{LocalPorts, PortsByService},
    placement::{GenericPool, Reservation, node_accepts_tasks},
    volumes::Volumes,
};

/// Index of a node in `Nodes`. Dense, so that per-node data can be an array, and reused after the
/// node is removed.
pub type NodeIndex = u32;

/// A node and its free resources.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    id: NodeId,
    object: Arc<Node>,
    accepts: bool,
    /// Changes with each new object, so that results for an older one are recomputed.
    revision: u32,
    /// May be negative: a node can report less than its tasks use.
    free_nano_cpus: i64,
    free_memory_bytes: i64,
    free_generic: GenericPool,
    /// Ports in use, and how many tasks have each: an old task and the one that replaces it may
    /// overlap.
    ports: HashMap<HostPort, u32>,
    local_ports: LocalPorts,
    /// Tasks that hold something here.
    tasks: HashSet<TaskId>,
    /// The number of wanted tasks.
    active: u32,
}

/// The resources of one task.
#[derive(Clone, Debug)]
pub struct TaskUsage {
    /// The task's group.
    pub spec: Arc<GroupSpec>,
    /// The task's generic resources.
    pub claimed: Vec<GenericResource>,
    /// The task is wanted.
    pub active: bool,
}

impl NodeInfo {
    fn new(id: NodeId, object: Arc<Node>, revision: u32) -> NodeInfo {
        let mut info = NodeInfo {
            id,
            accepts: false,
            object,
            revision,
            free_nano_cpus: 0,
            free_memory_bytes: 0,
            free_generic: GenericPool::default(),
            ports: HashMap::new(),
            local_ports: LocalPorts::default(),
            tasks: HashSet::new(),
            active: 0,
        };
        info.accepts = node_accepts_tasks(&info.object);
        info.reset();
        info
    }

    /// Resets the free resources to all that the node reports.
    fn reset(&mut self) {
        let all = reported(&self.object);
        self.free_nano_cpus = all.map_or(0, |r| r.nano_cpus);
        self.free_memory_bytes = all.map_or(0, |r| r.memory_bytes);
        self.free_generic = all.map(|r| GenericPool::of(&r.generic)).unwrap_or_default();
    }

    fn subtract(&mut self, usage: &TaskUsage) {
        let reservation = &usage.spec.requirements.reservation;
        self.free_nano_cpus = self.free_nano_cpus.saturating_sub(reservation.nano_cpus);
        self.free_memory_bytes = self.free_memory_bytes.saturating_sub(reservation.memory_bytes);
        self.free_generic.take(&usage.claimed);
    }

    /// Frees a task's resources. Generic resources cannot simply be added back, because the node
    /// may report others by now, so they are recomputed from the remaining tasks.
    pub(crate) fn release<'a>(
        &mut self,
        task: &TaskId,
        usage: &TaskUsage,
        usages: impl Fn(&TaskId) -> Option<&'a TaskUsage>,
    ) {
        if !self.tasks.remove(task) {
            return;
        }

        self.free_nano_cpus =
            self.free_nano_cpus.saturating_add(usage.spec.requirements.reservation.nano_cpus);
        self.free_memory_bytes =
            self.free_memory_bytes.saturating_add(usage.spec.requirements.reservation.memory_bytes);

        if !usage.claimed.is_empty() {
            self.free_generic =
                reported(&self.object).map(|r| GenericPool::of(&r.generic)).unwrap_or_default();
            for other in self.tasks.iter().filter_map(usages) {
                self.free_generic.take(&other.claimed);
            }
        }

        for port in &usage.spec.requirements.ports {
            if let Some(count) = self.ports.get_mut(port) {
                *count -= 1;
                if *count == 0 {
                    self.ports.remove(port);
                }
            }
        }

        self.active -= u32::from(usage.active);
    }

    /// Returns the node's ID.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the current node object.
    pub fn object(&self) -> &Arc<Node> {
        &self.object
    }

    /// Returns whether the node accepts tasks, because it is ready and active.
    pub fn accepts(&self) -> bool {
        self.accepts
    }

    /// Differs for each object that stood here.
    pub fn revision(&self) -> u32 {
        self.revision
    }

    /// Returns the number of wanted tasks on the node.
    pub fn active(&self) -> u32 {
        self.active
    }

    /// Tasks that hold something on it.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.tasks.iter()
    }

    /// Returns whether the task's resources are counted on this node.
    pub fn has_task(&self, task: &TaskId) -> bool {
        self.tasks.contains(task)
    }

    /// Billionths of a CPU that are free.
    pub fn free_nano_cpus(&self) -> i64 {
        self.free_nano_cpus
    }

    /// Bytes that are free.
    pub fn free_memory_bytes(&self) -> i64 {
        self.free_memory_bytes
    }

    /// Generic resources that are free.
    pub fn free_generic(&self) -> &GenericPool {
        &self.free_generic
    }

    /// Whether the reserved resources are free. Resources that are not reserved do not matter, even
    /// if they are negative.
    pub fn has_room(&self, wanted: &Reservation) -> bool {
        (wanted.nano_cpus == 0 || wanted.nano_cpus <= self.free_nano_cpus)
            && (wanted.memory_bytes == 0 || wanted.memory_bytes <= self.free_memory_bytes)
            && self.free_generic.has(&wanted.generic)
    }

    /// Returns the generic resources that a task would get, or an empty list if they are not free.
    pub fn offer(&self, wanted: &Reservation) -> Vec<GenericResource> {
        if wanted.generic.is_empty() {
            return Vec::new();
        }
        // On a copy: they are taken when the task is assigned.
        self.free_generic.clone().claim(&wanted.generic).unwrap_or_default()
    }

    /// Returns the ports on one address that are held on the node.
    pub fn local_ports(&self) -> &LocalPorts {
        &self.local_ports
    }

    /// Returns the ports of a task that other tasks have in host mode.
    pub fn taken_ports(&self, requirements: &Requirements) -> impl Iterator<Item = HostPort> {
        self.local_ports.host_ports(requirements).filter(|port| self.ports.contains_key(port))
    }

    /// Whether all ports of a task are free, in host mode and on one address.
    pub fn has_free_ports(&self, requirements: &Requirements) -> bool {
        self.taken_ports(requirements).next().is_none()
            && self.local_ports.conflict(requirements).is_none()
    }
}

/// Returns the resources that the node reports in its description.
fn reported(node: &Node) -> Option<&Resources> {
    node.description.as_ref().and_then(|description| description.resources.as_ref())
}

/// All nodes.
#[derive(Debug, Default)]
pub struct Nodes {
    /// The cluster volumes, which the nodes share.
    pub(crate) volumes: Volumes,
    pub(crate) local_ports: Arc<PortsByService>,
    slots: Vec<Option<NodeInfo>>,
    free: Vec<NodeIndex>,
    by_id: HashMap<NodeId, NodeIndex>,
    revisions: u32,
    generation: u64,
}

impl Nodes {
    /// Returns the node with this index.
    pub fn get(&self, index: NodeIndex) -> Option<&NodeInfo> {
        self.slots.get(index as usize).and_then(Option::as_ref)
    }

    /// Returns the index of the node with this ID.
    pub fn index_of(&self, id: &NodeId) -> Option<NodeIndex> {
        self.by_id.get(id).copied()
    }

    /// Every node with its index.
    pub fn iter(&self) -> impl Iterator<Item = (NodeIndex, &NodeInfo)> {
        (0..).zip(&self.slots).filter_map(|(index, slot)| Some((index, slot.as_ref()?)))
    }

    /// Changes whenever a node may have become a better choice for some task. Taking resources
    /// does not change it.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the number of node slots, which is one more than the greatest index.
    pub fn slots(&self) -> usize {
        self.slots.len()
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Adds or updates a node. `usages` returns the usage of a task; it is called only if the
    /// reported resources changed.
    pub fn put<'a>(
        &mut self,
        id: NodeId,
        object: Arc<Node>,
        usages: impl Fn(&TaskId) -> Option<&'a TaskUsage>,
    ) -> NodeIndex {
        self.generation += 1;
        // Skip 0, which means no object.
        self.revisions = self.revisions.checked_add(1).unwrap_or(1);
        let revision = self.revisions;
        if let Some(index) = self.index_of(&id)
            && let Some(info) = self.slots[index as usize].as_mut()
        {
            let same = reported(&info.object) == reported(&object);
            info.accepts = node_accepts_tasks(&object);
            info.object = object;
            info.revision = revision;
            if !same {
                info.reset();
                for task in info.tasks.clone() {
                    if let Some(usage) = usages(&task) {
                        info.subtract(usage);
                    }
                }
            }
            return index;
        }
        let mut info = NodeInfo::new(id, object, revision);
        info.local_ports.by_service = Arc::clone(&self.local_ports);
        let info = Some(info);
        let index = match self.free.pop() {
            Some(index) => {
                self.slots[index as usize] = info;
                index
            }
            None => {
                self.slots.push(info);
                // A cluster has far fewer nodes than an index can count.
                NodeIndex::try_from(self.slots.len() - 1).unwrap_or(NodeIndex::MAX)
            }
        };
        self.by_id.insert(id, index);
        index
    }

    /// Returns the tasks that hold resources on a node.
    pub fn tasks_on(&self, index: NodeIndex) -> Option<Vec<TaskId>> {
        Some(self.get(index)?.tasks.iter().copied().collect())
    }

    /// Removes a node and frees its index.
    pub fn remove(&mut self, id: &NodeId) {
        if let Some(index) = self.by_id.remove(id) {
            self.slots[index as usize] = None;
            self.free.push(index);
        }
    }

    /// Takes a task's resources.
    pub fn occupy(&mut self, index: NodeIndex, task: TaskId, usage: &TaskUsage) {
        let Some(info) = self.slots.get_mut(index as usize).and_then(Option::as_mut) else {
            return;
        };
        if !info.tasks.insert(task) {
            return;
        }
        info.subtract(usage);
        for port in &usage.spec.requirements.ports {
            *info.ports.entry(*port).or_default() += 1;
        }
        let service = usage.spec.service.filter(|id| self.local_ports.contains_key(id));
        info.local_ports.publishers.extend(service);
        info.active += u32::from(usage.active);
    }

    /// Replaces the ports on one address and their publishers. Returns the nodes that this affects.
    pub(crate) fn set_local_ports(
        &mut self,
        by_service: PortsByService,
        mut publishers: HashMap<NodeIndex, BTreeSet<Id>>,
    ) -> Vec<NodeIndex> {
        let have_ports_changed = by_service != *self.local_ports;
        if have_ports_changed {
            self.local_ports = Arc::new(by_service);
        }
        let mut changed = Vec::new();
        for (index, slot) in (0..).zip(&mut self.slots) {
            let Some(info) = slot else { continue };
            let publishers = publishers.remove(&index).unwrap_or_default();
            if have_ports_changed || publishers != info.local_ports.publishers {
                info.local_ports = LocalPorts { by_service: self.local_ports.clone(), publishers };
                changed.push(index);
            }
        }
        self.generation += u64::from(!changed.is_empty());
        changed
    }

    /// Frees the ports on one address that a service holds on a node.
    pub(crate) fn release_local_ports(&mut self, index: NodeIndex, service: &Id) {
        if let Some(info) = self.slots.get_mut(index as usize).and_then(Option::as_mut) {
            info.local_ports.publishers.remove(service);
        }
    }

    /// Frees a task's resources.
    pub fn release<'a>(
        &mut self,
        index: NodeIndex,
        task: &TaskId,
        usage: &TaskUsage,
        usages: impl Fn(&TaskId) -> Option<&'a TaskUsage>,
    ) {
        let Some(info) = self.slots.get_mut(index as usize).and_then(Option::as_mut) else {
            return;
        };
        info.release(task, usage, usages);
        self.volumes.release(task);
        self.generation += 1;
    }

    /// Updates the number of wanted tasks.
    pub fn set_active(&mut self, index: NodeIndex, active: bool) {
        let Some(info) = self.slots.get_mut(index as usize).and_then(Option::as_mut) else {
            return;
        };
        info.active =
            if active { info.active.saturating_add(1) } else { info.active.saturating_sub(1) };
        self.generation += 1;
    }
}
