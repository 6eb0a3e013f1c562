//! The leader's cache of current allocations: addresses, VXLAN ids, and the cursors of the
//! searches.
//!
//! The cache mirrors the head of the store. It is built from the tables of a transaction, and then
//! updated by the transactions that allocate. When such a transaction is aborted, refused or lost
//! with the leadership, [`Tx::lineage`] changes, and the cache is rebuilt at its next use. A change
//! of leader takes the same path, so this code runs all the time.
//!
//! A transaction that takes an address from an object also releases it. Addresses of ended tasks
//! and removed objects are released when the allocator sees the commit. An address is released only
//! for its owner, so a repeated or late release is harmless.

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

use ipnet::IpNet;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use skep_objects::{
    network::{VXLAN_IDS_OPTION, fixed_addresses},
    task::has_ended,
};
use skep_proto::{
    ids::{NetworkId, NodeId, ServiceId, TaskId},
    interned::Interned,
    skep::RoutedAddresses,
    swarmkit::{Network, NetworkAttachment, Node, Resource, Service, Task},
};
use skep_records::{ReadResult as _, routed_addresses};
use skep_store::{Tables, Tx};

use super::{
    block_reason::WakeCondition,
    fixed,
    ipam::{DefaultPools, Family, Ipam, IpamError, Owner, SubnetRequest, SubnetUsage},
    network::{self, Kind},
    ports::Cursor,
    vxlan::VxlanIds,
};

/// The allocation cache. Clones share it. The lock is held only within transactions, never across
/// an await; its assignee does not call the store.
#[derive(Clone, Default)]
pub struct AllocationCache(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    allocations: Option<Allocations>,
    lineage: u64,
}

/// The memory itself.
pub(super) struct Allocations {
    pub ipam: Ipam,
    pub vxlan: VxlanIds,
    /// Where the search for a free port continues. Survives a rebuild, so that freed ports are not
    /// reused at once.
    pub cursor: Cursor,
    /// Networks that were removed while tasks were still on them, and how many of their addresses
    /// tasks hold. Until the last one is free neither the subnets nor the VXLAN ids may be another
    /// network's: nodes still have the tunnels.
    removed_networks: HashMap<NetworkId, usize>,
    /// Networks as attachments carry them, so that all attachments share one copy.
    shared: HashMap<NetworkId, (Arc<Network>, Interned<Network>)>,
    /// The ingress network, once it was found.
    ingress: Option<NetworkId>,
    /// The record of the addresses that are withheld, because a proxy may still use them.
    routed: Option<Arc<Resource>>,
    /// The cache contains allocations that were not written, and must be rebuilt.
    stale: bool,
}

impl AllocationCache {
    /// Locks and returns the allocations, after bringing them in sync with the state that the
    /// transaction works on.
    pub(super) fn sync(&self, tx: &Tx) -> MappedMutexGuard<'_, Allocations> {
        let mut state = self.0.lock();
        let same = state.lineage == tx.lineage();
        if let Some(allocations) =
            state.allocations.take_if(|allocations| allocations.stale || !same)
        {
            state.allocations =
                Some(Allocations { cursor: allocations.cursor, ..Allocations::of(tx) });
        }
        state.lineage = tx.lineage();
        let mut allocations = MutexGuard::map(state, |state| {
            state.allocations.get_or_insert_with(|| Allocations::of(tx))
        });
        allocations.withhold_routed(tx);
        allocations
    }

    /// Has the cache rebuilt at its next use, because commits were missed.
    pub(super) fn invalidate(&self) {
        if let Some(allocations) = &mut self.0.lock().allocations {
            allocations.invalidate();
        }
    }

    /// Drops everything.
    pub(super) fn clear(&self) {
        *self.0.lock() = Inner::default();
    }

    /// Returns the usage of all networks' subnets. It may include allocations of aborted
    /// transactions.
    pub(super) fn usage(&self) -> Vec<(NetworkId, Vec<SubnetUsage>)> {
        let state = self.0.lock();
        let ipam = state.allocations.iter().map(|allocations| &allocations.ipam);
        ipam.flat_map(|ipam| ipam.networks().map(|id| (id, ipam.usage(&id)))).collect()
    }

    /// Estimated number of free addresses of a network and family. `None` if the network is
    /// unknown. Allocations of aborted transactions may be included.
    pub(super) fn free_addresses(&self, network: &NetworkId, family: Family) -> Option<u128> {
        let state = self.0.lock();
        let usage = state.allocations.as_ref()?.ipam.usage(network);
        if usage.is_empty() {
            return None;
        }
        let of_family = usage.iter().filter(|usage| Family::of(&usage.subnet.net) == family);
        Some(of_family.fold(0, |sum, usage| sum.saturating_add(usage.free)))
    }

    /// Releases the addresses of a task that has ended or was deleted.
    pub(super) fn task_ended(&self, task: &Task, freed: &mut BTreeSet<WakeCondition>) {
        let Ok(id) = task.id.parse::<TaskId>() else { return };
        let mut state = self.0.lock();
        for (network, address) in addresses(&task.networks) {
            add_freed_address(network, address, freed);
            if let Some(allocations) = &mut state.allocations {
                if allocations.is_removed(&network) {
                    freed.insert(WakeCondition::AnyNetworkRemoved);
                }
                if allocations.ipam.release(&network, Owner::Task(id), address) {
                    allocations.address_released(network);
                }
            }
        }
    }

    /// Releases the virtual addresses and the reservations of a removed service.
    pub(super) fn service_removed(&self, service: &Service, freed: &mut BTreeSet<WakeCondition>) {
        let Ok(id) = service.id.parse::<ServiceId>() else { return };
        let mut state = self.0.lock();
        if let Some(allocations) = &mut state.allocations {
            allocations.ipam.reserve(id, BTreeSet::new());
        }
        for (network, address) in virtual_addresses(service) {
            add_freed_address(network, address, freed);
            if let Some(allocations) = &mut state.allocations {
                allocations.ipam.release(&network, Owner::Service(id), address);
            }
        }
    }

    /// Releases the load balancer addresses of a removed node.
    pub(super) fn node_removed(&self, node: &Node, freed: &mut BTreeSet<WakeCondition>) {
        let Ok(id) = node.id.parse::<NodeId>() else { return };
        let mut state = self.0.lock();
        for (network, address) in node_addresses(node) {
            add_freed_address(network, address, freed);
            if let Some(allocations) = &mut state.allocations {
                allocations.ipam.release(&network, Owner::Node(id), address);
            }
        }
    }

    /// Releases the subnets of a removed network, or defers that while tasks still hold addresses
    /// in it.
    pub(super) fn network_removed(&self, id: NetworkId, freed: &mut BTreeSet<WakeCondition>) {
        freed.insert(WakeCondition::AnyNetworkRemoved);
        if let Some(allocations) = &mut self.0.lock().allocations {
            allocations.shared.remove(&id);
            let held = allocations.ipam.held(&id);
            match held.filter(|(_, owner)| matches!(owner, Owner::Task(_))).count() {
                0 => allocations.drop_network(id),
                tasks => {
                    allocations.removed_networks.insert(id, tasks);
                }
            }
        }
    }
}

impl Allocations {
    /// Builds the allocations of all networks, including the subnets that new networks request.
    /// Used to check whether another network would fit.
    pub fn of_networks(tables: &Tables) -> Allocations {
        let mut allocations = Allocations::empty(tables);
        for network in tables.all::<Network>() {
            allocations.restore_network(network);
        }
        for network in tables.all::<Network>().filter(|network| !network::is_allocated(network)) {
            let Ok(id) = network.id.parse() else { continue };
            // If it cannot be had, it holds nothing.
            drop(network::allocated(tables, &mut allocations, id, network));
        }
        allocations
    }

    /// Rebuilds the allocations from the stored objects. A conflicting or unreadable allocation is
    /// logged and skipped.
    pub fn of(tables: &Tables) -> Allocations {
        let mut allocations = Allocations::empty(tables);
        for network in tables.all::<Network>() {
            allocations.restore_network(network);
        }
        let tasks: Vec<&Arc<Task>> =
            tables.all::<Task>().filter(|task| holds_addresses(task)).collect();
        for attachment in tasks.iter().flat_map(|task| &task.networks) {
            allocations.restore_removed_network(tables, attachment);
        }
        for service in tables.all::<Service>() {
            let Ok(id) = service.id.parse() else { continue };
            allocations.restore_addresses(Owner::Service(id), virtual_addresses(service));
            allocations.ipam.reserve(id, fixed::reserved(service));
        }
        for node in tables.all::<Node>() {
            let Ok(id) = node.id.parse() else { continue };
            allocations.restore_addresses(Owner::Node(id), node_addresses(node));
        }
        for task in tasks {
            let Ok(id) = task.id.parse() else { continue };
            for (network, address) in addresses(&task.networks) {
                if allocations.share(tables, task, network, address).is_none() {
                    allocations
                        .restore_addresses(Owner::Task(id), [(network, address)].into_iter());
                }
            }
        }
        allocations
    }

    fn empty(tables: &Tables) -> Allocations {
        Allocations {
            ipam: Ipam::new(pools(tables)),
            vxlan: VxlanIds::default(),
            cursor: Cursor::default(),
            removed_networks: HashMap::new(),
            shared: HashMap::new(),
            ingress: None,
            routed: None,
            stale: false,
        }
    }

    fn withhold_routed(&mut self, tables: &Tables) {
        let stored = skep_records::stored::<RoutedAddresses>(tables, &routed_addresses::KEY);
        if stored.map(Arc::as_ptr) == self.routed.as_ref().map(Arc::as_ptr) {
            return;
        }
        self.routed = stored.cloned();
        // A record that cannot be read must not stop all new tasks. The leader writes it again.
        let record = routed_addresses::get(tables).unreadable_as_absent();
        self.ipam.withhold(routed_addresses::decode(&record.addresses));
    }

    /// Gives a task the address of the one that it replaces. Returns `None` if no such task has it.
    pub fn share(
        &mut self,
        tables: &Tables,
        task: &Task,
        network: NetworkId,
        address: IpAddr,
    ) -> Option<IpNet> {
        self.ipam.owner(&network, address).filter(|it| fixed::may_share(tables, task, *it))?;
        self.ipam.share(&network, Owner::Task(task.id.parse().ok()?), address)
    }

    /// Releases addresses.
    pub fn release(
        &mut self,
        owner: Owner,
        addresses: impl IntoIterator<Item = (NetworkId, IpAddr)>,
    ) {
        for (network, address) in addresses {
            self.ipam.release(&network, owner, address);
        }
    }

    /// Marks the allocations as stale, because the latest ones were not written to the store.
    pub fn invalidate(&mut self) {
        self.stale = true;
    }

    /// Returns the interned copy of the network that all its attachments share.
    pub fn shared(&mut self, id: NetworkId, network: &Arc<Network>) -> Interned<Network> {
        if let Some((known, shared)) = self.shared.get(&id)
            && Arc::ptr_eq(known, network)
        {
            return shared.clone();
        }
        let shared = Interned::from(Network::clone(network));
        self.shared.insert(id, (network.clone(), shared.clone()));
        shared
    }

    /// Returns the ingress network, which carries the traffic to published ports.
    pub fn ingress<'a>(&mut self, tables: &'a Tables) -> Option<&'a Arc<Network>> {
        let known = self.ingress.and_then(|id| tables.get::<Network>(&id));
        if let Some(known) = known.filter(|network| skep_objects::network::is_ingress(network)) {
            return Some(known);
        }
        let found = skep_objects::network::ingress(tables);
        self.ingress = found.and_then(|network| network.id.parse().ok());
        found
    }

    fn restore_network(&mut self, network: &Network) {
        let Ok(id) = network.id.parse::<NetworkId>() else { return };
        if Kind::of(network) != Kind::Overlay || !network::is_allocated(network) {
            return;
        }
        let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
        let requests: Vec<SubnetRequest> = configs
            .map(|config| SubnetRequest {
                subnet: config.subnet.parse().ok(),
                range: config.range.parse().ok(),
                gateway: config.gateway.parse().ok(),
                reserved: config.reserved.values().filter_map(|text| text.parse().ok()).collect(),
            })
            // One that cannot be read must not become another one.
            .filter(|request| request.subnet.is_some())
            .collect();
        if let Err(error) = self.ipam.add_network(id, &requests) {
            tracing::warn!(network = %network::name(network), %error, "invalid subnets of a network");
        }
        for vni in vxlan_ids(network) {
            if let Err(error) = self.vxlan.claim(id, vni) {
                tracing::warn!(network = %network::name(network), %error, "invalid VXLAN id of a network");
            }
        }
    }

    /// Restores a removed network from its tasks.
    fn restore_removed_network(&mut self, tables: &Tables, attachment: &NetworkAttachment) {
        let Some(network) = &attachment.network else { return };
        let Ok(id) = network.id.parse::<NetworkId>() else { return };
        if Kind::of(network) != Kind::Overlay || tables.get::<Network>(&id).is_some() {
            return;
        }
        if !self.removed_networks.contains_key(&id) {
            self.restore_network(network);
        }
        *self.removed_networks.entry(id).or_default() += attachment.addresses.len();
    }

    fn restore_addresses(
        &mut self,
        owner: Owner,
        addresses: impl Iterator<Item = (NetworkId, IpAddr)>,
    ) {
        for (network, address) in addresses {
            match self.ipam.claim(&network, owner, address) {
                // The network was removed: nothing to restore.
                Ok(_) | Err(IpamError::UnknownNetwork { .. }) => {}
                Err(error) => {
                    tracing::warn!(%owner, %error, "duplicate address assignment");
                }
            }
        }
    }

    /// Whether the network was removed while tasks use it or just did. The cache may be of another
    /// lineage than the event, so callers must not rely on the number of tasks.
    fn is_removed(&self, network: &NetworkId) -> bool {
        self.removed_networks.contains_key(network) || self.ipam.subnets(network).next().is_none()
    }

    /// Counts down a removed network's task addresses, and drops the network after the last one.
    fn address_released(&mut self, network: NetworkId) {
        let Some(tasks) = self.removed_networks.get_mut(&network) else { return };
        *tasks = tasks.saturating_sub(1);
        if *tasks == 0 {
            self.drop_network(network);
        }
    }

    /// Removes a network and its allocations.
    pub fn drop_network(&mut self, id: NetworkId) {
        self.removed_networks.remove(&id);
        self.ipam.remove_network(&id);
        let ids: Vec<u32> =
            self.vxlan.held().filter(|(_, assignee)| *assignee == id).map(|(vni, _)| vni).collect();
        for vni in ids {
            self.vxlan.release(id, vni);
        }
    }
}

/// Whether the task's addresses are in use: it has not ended.
pub fn holds_addresses(task: &Task) -> bool {
    !task.networks.is_empty() && !has_ended(task)
}

/// Returns the overlay network addresses of the attachments.
pub(super) fn addresses(
    attachments: &[NetworkAttachment],
) -> impl Iterator<Item = (NetworkId, IpAddr)> + '_ {
    attachments.iter().flat_map(|attachment| {
        let network = attachment.network.as_ref();
        // A node makes its own networks, and their addresses.
        let network = network.filter(|network| Kind::of(network) == Kind::Overlay);
        let id = network.and_then(|network| network.id.parse::<NetworkId>().ok());
        let addresses = attachment.addresses.iter().filter_map(|text| fixed_addresses::parse(text));
        id.into_iter().flat_map(move |id| addresses.clone().map(move |address| (id, address)))
    })
}

/// Returns the virtual addresses of a service.
pub(super) fn virtual_addresses(
    service: &Service,
) -> impl Iterator<Item = (NetworkId, IpAddr)> + '_ {
    let vips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    vips.filter_map(|vip| Some((vip.network_id.parse().ok()?, fixed_addresses::parse(&vip.addr)?)))
}

/// Returns the addresses of a node's load balancers.
pub(super) fn node_addresses(node: &Node) -> impl Iterator<Item = (NetworkId, IpAddr)> + '_ {
    addresses(&node.attachments)
        .chain(node.attachment.iter().flat_map(|legacy| addresses(std::slice::from_ref(legacy))))
}

fn vxlan_ids(network: &Network) -> impl Iterator<Item = u32> + '_ {
    let listed =
        network.driver_state.as_ref().and_then(|driver| driver.options.get(VXLAN_IDS_OPTION));
    listed.into_iter().flat_map(|list| list.split(',')).filter_map(|id| id.trim().parse().ok())
}

/// Adds the wake conditions for an address that has become free.
pub(super) fn add_freed_address(
    network: NetworkId,
    address: IpAddr,
    freed: &mut BTreeSet<WakeCondition>,
) {
    let family = if address.is_ipv4() { Family::V4 } else { Family::V6 };
    freed.insert(WakeCondition::Address(network, family));
    freed.insert(WakeCondition::NamedAddress(network, address));
}

/// Returns the cluster's default address pools, or the built-in ones if they are invalid.
fn pools(tables: &Tables) -> DefaultPools {
    let Some(cluster) = skep_objects::cluster::get(tables) else { return DefaultPools::default() };
    DefaultPools::parse(&cluster.default_address_pool, cluster.subnet_size).unwrap_or_else(
        |error| {
            tracing::error!(%error, "invalid default address pools; using the built-in ones");
            DefaultPools::default()
        },
    )
}
