//! The allocator. It assigns subnets to networks, ports and virtual addresses to services, load
//! balancer addresses to nodes, and addresses to new tasks, which become pending once they have
//! everything.
//!
//! Pure modules decide: [`ipam`], [`vxlan`] and [`ports`] know what is free; `network`, `endpoint`
//! and `nodes` compute the new objects. `allocate` combines them inside a transaction, for the loop
//! here and for every creator of tasks ([`create`]). [`cache`] keeps the current allocations. The
//! loop tracks dirty objects, allocates what they need, and keeps blocked ones (`blocked`) until a
//! wake condition occurs. `status` tells others how full networks are (`room`), and which nodes
//! wait.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod allocate;
pub mod audit;
mod block_reason;
mod blocked;
pub mod cache;
pub mod decide;
mod dirty;
mod endpoint;
mod fixed;
pub mod ipam;
mod network;
mod nodes;
mod pass;
pub mod ports;
mod released;
mod room;
mod status;
#[cfg(test)]
mod tests;
mod view;
pub mod vxlan;

use std::{
    collections::{BTreeSet, HashMap, hash_map},
    time::Duration,
};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use skep_objects::task::state;
use skep_proto::{
    ids::{NetworkId, NodeId, ServiceId, TaskId},
    skep::{MachineRoutes, RoutedAddresses},
    swarmkit::{Network, Node, Service, Task, TaskState},
};
use skep_records::{Typed as _, routed_addresses};
use skep_store::{
    By, Change, Commit, Event, Kind, Select, Selector, Store, StoreError, Tables, Tx, Watcher,
};
use tokio::time::{MissedTickBehavior, interval, sleep};

pub use block_reason::BlockReason;
use block_reason::WakeCondition;
use blocked::{BlockedItems, Generation};
pub use cache::AllocationCache;
use dirty::Dirty;
pub use endpoint::with_static_ports;
pub use network::{engine_load_balancer_address, with_local_plugin};
pub use nodes::{network_without_address, overlays};
use pass::{AllocationPass, Item, PassOutcome, WorkItem};
use released::ReleasedAddresses;
pub use released::is_released;
pub use room::{NetworkRoom, REPLACE_INGRESS};
pub use status::AllocatorStatus;
pub use view::{AllocationView, check_network, is_node_local, network_state};

/// Objects in one pass: fifty log entries, so that new events do not wait for a whole burst.
const PASS_ITEMS_MAX: usize = 10_000;
/// Passes in flight. A pass reads the head of the store, which includes the writes of earlier
/// passes, so it does not wait for their commits. Four keep the log busy.
const PASSES_IN_FLIGHT_MAX: usize = 4;
/// Pause after a refused write, until the store accepts proposals again or leadership ends.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Allocates while this manager leads. Never returns; safe to drop: the next leader continues from
/// the store.
pub async fn run(store: Store, status: AllocatorStatus) {
    let _leading = status.begin(&store.view());
    tokio::join!(allocate_all(store.clone(), status.clone()), room::log(store, status));
}

async fn allocate_all(store: Store, status: AllocatorStatus) {
    loop {
        let (view, watcher) = store.watch(selector());
        // Events before this view are lost.
        status.cache().invalidate();
        let allocator = Allocator::begin(store.clone(), &view, status.clone());
        drop(view);
        allocator.follow(watcher).await;
        tracing::warn!("event watcher lagged; resyncing the allocator");
    }
}

/// Creates a task. It is pending from the start if everything it needs is available, which saves
/// most tasks a write. Otherwise it is new, and the allocator continues with it.
pub fn create(tx: &mut Tx, cache: &AllocationCache, task: Task) -> Result<(), StoreError> {
    if !decide::is_new(&task) {
        return tx.create(task).map(drop);
    }
    let mut allocations = cache.sync(tx);
    let task = pass::allocate_new_task(tx, &mut allocations, task)?;
    tx.create(task).inspect_err(|_| allocations.invalidate()).map(drop)
}

/// Objects that need allocations, or hold them.
fn selector() -> Selector {
    let kinds = [Kind::Network, Kind::Service, Kind::Node, Kind::Task].map(Select::kind);
    let routed = skep_records::select::<RoutedAddresses>(&routed_addresses::KEY);
    let routes = skep_records::select::<MachineRoutes>(&[""; 0]);
    Selector::any(kinds.into_iter().chain([routed, routes]))
}

struct Allocator {
    store: Store,
    status: AllocatorStatus,
    cache: AllocationCache,
    in_use: nodes::InUse,
    released: ReleasedAddresses,
    dirty: Dirty,
    blocked: BlockedItems,
    /// Blocked services, and services queued because one of their tasks is blocked, with their last
    /// wake conditions.
    last_conditions: HashMap<ServiceId, Vec<WakeCondition>>,
}

type Pass = BoxFuture<'static, Vec<(Item, PassOutcome)>>;

impl Allocator {
    fn begin(store: Store, tables: &Tables, status: AllocatorStatus) -> Allocator {
        let mut dirty = Dirty::default();
        let networks = tables.all::<Network>().filter(|n| !network::is_allocated(n));
        dirty.networks.extend(networks.filter_map(|network| network.id.parse::<NetworkId>().ok()));
        // Nearly all services and nodes are fully allocated already, so checking them causes no
        // write.
        let services = tables.all::<Service>();
        dirty.services.extend(services.filter_map(|s| s.id.parse::<ServiceId>().ok()));
        dirty.nodes.extend(tables.all::<Node>().filter_map(|node| node.id.parse::<NodeId>().ok()));
        let tasks = tables.find::<Task>(By::TaskState(TaskState::New));
        dirty.tasks.extend(tasks.filter_map(|task| task.id.parse::<TaskId>().ok()));
        Allocator {
            store,
            cache: status.cache(),
            status,
            in_use: nodes::InUse::of(tables),
            released: ReleasedAddresses::of(tables),
            dirty,
            blocked: BlockedItems::default(),
            last_conditions: HashMap::new(),
        }
    }

    /// Works until the watcher has fallen behind.
    async fn follow(mut self, mut watcher: Watcher) {
        let mut passes = FuturesUnordered::new();
        let mut ticks = interval(released::TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let cache = &self.cache;
            let woken = self.blocked.wake(|network, family| cache.free_addresses(network, family));
            woken.into_iter().for_each(|item| self.dirty.insert(item));
            while passes.len() < PASSES_IN_FLIGHT_MAX
                && let Some(pass) = self.next_pass()
            {
                let begun = self.blocked.now();
                passes.push(async move { (begun, pass.await) });
            }
            if passes.is_empty() {
                self.blocked.idle();
            }
            tokio::select! {
                biased;
                Some((begun, results)) = passes.next() => self.settle(begun, results),
                _ = ticks.tick(), if !self.released.is_empty() => {
                    self.dirty.nodes.extend(self.released.tick());
                }
                commit = watcher.next() => {
                    let Ok(commit) = commit else { return };
                    self.observe(&commit);
                    // All that has come so far goes into one pass.
                    loop {
                        match watcher.try_next() {
                            Ok(Some(commit)) => self.observe(&commit),
                            Ok(None) => break,
                            Err(_) => return,
                        }
                    }
                }
            }
        }
    }

    fn observe(&mut self, commit: &Commit) {
        let mut freed = BTreeSet::new();
        for event in &commit.events {
            match event {
                Event::Network(change) => self.network_changed(change, &mut freed),
                Event::Service(change) => self.service_changed(change, &mut freed),
                Event::Node(change) => self.node_changed(change, &mut freed),
                Event::Task(change) => self.task_changed(change, &mut freed),
                // A route that has gone frees subnets, as a removed network does.
                Event::Resource(change)
                    if change.object().is_some_and(|it| it.kind == MachineRoutes::KIND) =>
                {
                    freed.insert(WakeCondition::AnyNetworkRemoved);
                }
                Event::Resource(_) => freed.extend(self.routed_addresses_freed()),
                _ => {}
            }
        }
        self.blocked.freed(freed);
    }

    /// Returns the wake conditions for a change in the record of routed addresses, which may have
    /// freed an address in any network.
    fn routed_addresses_freed(&self) -> Vec<WakeCondition> {
        let view = self.store.view();
        let ids = view.all::<Network>().filter_map(|network| network.id.parse::<NetworkId>().ok());
        let of_network = |id| {
            [ipam::Family::V4, ipam::Family::V6].map(|family| WakeCondition::Address(id, family))
        };
        ids.flat_map(of_network).collect()
    }

    fn node_changed(&mut self, change: &Change<Node>, freed: &mut BTreeSet<WakeCondition>) {
        let id: NodeId = change.id.into();
        self.released.follow(id, change.new.as_deref());
        match (&change.old, &change.new) {
            (None, Some(_)) => {
                self.dirty.nodes.insert(id);
            }
            (Some(old), None) => {
                self.cache.node_removed(old, freed);
                self.status.node_waits(id, &[]);
                self.forget(Item::Node(id));
            }
            (Some(old), Some(new)) => nodes::add_freed(old, new, freed),
            (None, None) => {}
        }
    }

    fn network_changed(&mut self, change: &Change<Network>, freed: &mut BTreeSet<WakeCondition>) {
        let id: NetworkId = change.id.into();
        freed.insert(WakeCondition::Network(id));
        match &change.new {
            Some(network) if !network::is_allocated(network) => {
                self.dirty.networks.insert(id);
            }
            Some(_) => {}
            None => {
                self.cache.network_removed(id, freed);
                self.forget(Item::Network(id));
                freed.extend(self.blocked.of_network(id));
                self.dirty.nodes.extend(self.released.nodes_in(id));
            }
        }
        let on_every_node =
            |network: &Option<_>| network.as_deref().is_some_and(nodes::is_on_every_node);
        if on_every_node(&change.old) != on_every_node(&change.new) {
            let view = self.store.view();
            let nodes = view.all::<Node>().filter_map(|node| node.id.parse::<NodeId>().ok());
            self.dirty.nodes.extend(nodes);
        }
        if change.new.as_deref().is_some_and(skep_objects::network::is_ingress) {
            freed.insert(WakeCondition::Ingress);
        }
    }

    fn service_changed(&mut self, change: &Change<Service>, freed: &mut BTreeSet<WakeCondition>) {
        let id = change.id.into();
        match &change.new {
            Some(new) => {
                let old = change.old.as_deref();
                let asks = old.is_none_or(|old| old.spec != new.spec);
                if asks {
                    self.dirty.services.insert(id);
                }
                if asks || old.is_none_or(|old| old.endpoint != new.endpoint) {
                    freed.insert(WakeCondition::Service(id));
                }
            }
            None => {
                freed.insert(WakeCondition::Service(id));
                self.last_conditions.remove(&id);
                self.forget(Item::Service(id));
            }
        }
        if let Some(old) = &change.old {
            if change.new.is_none() {
                self.cache.service_removed(old, freed);
            }
            endpoint::add_freed(old, change.new.as_deref(), freed);
            let kept = change.new.as_deref().map(fixed::reserved).unwrap_or_default();
            for (network, address) in fixed::reserved(old).difference(&kept) {
                cache::add_freed_address(*network, *address, freed);
            }
        }
    }

    fn task_changed(&mut self, change: &Change<Task>, freed: &mut BTreeSet<WakeCondition>) {
        let id: TaskId = change.id.into();
        let (old, new) = (change.old.as_deref(), change.new.as_deref());
        let was_new = old.is_some_and(|old| state(old) == TaskState::New as i32);
        match new {
            None => self.forget(Item::Task(id)),
            Some(task) if old.is_none() && state(task) == TaskState::New as i32 => {
                self.dirty.tasks.insert(id);
            }
            // A change of a task that stays new is our own reason in its status, or a new desired
            // state.
            Some(task) if was_new && !decide::is_new(task) => {
                self.forget(Item::Task(id));
                if state(task) == TaskState::New as i32 {
                    self.dirty.tasks.insert(id);
                }
            }
            Some(_) => {}
        }
        if let Some(old) = old.filter(|old| cache::holds_addresses(old))
            && !new.is_some_and(cache::holds_addresses)
        {
            self.cache.task_ended(old, freed);
        }
        self.dirty.nodes.extend(self.in_use.follow(old, new));
    }

    /// Drops the item.
    fn forget(&mut self, item: Item) {
        self.dirty.remove(&item);
        self.blocked.forget(&item);
    }

    /// Takes the dirty items.
    fn next_pass(&mut self) -> Option<Pass> {
        let items = std::iter::from_fn(|| self.dirty.pop()).take(PASS_ITEMS_MAX);
        let work = items.map(|item| {
            self.blocked.remove(&item);
            let (used, expired) = match item {
                Item::Node(id) => (self.in_use.on(&id), self.released.expired(&id)),
                _ => Default::default(),
            };
            WorkItem { item, used, expired }
        });
        let work: Vec<WorkItem> = work.collect();
        if work.is_empty() {
            return None;
        }
        let allocation = AllocationPass::new(self.store.clone(), self.status.clone());
        Some(Box::pin(async move {
            let results = allocation.write(work).await;
            if results.iter().any(|(_, outcome)| matches!(outcome, PassOutcome::Retry)) {
                sleep(RETRY_DELAY).await;
            }
            results
        }))
    }

    /// Records the results of a pass. `begun` is the generation at its start.
    fn settle(&mut self, begun: Generation, results: Vec<(Item, PassOutcome)>) {
        for (item, outcome) in results {
            self.dirty.finished(item);
            if let Item::Service(id) = item {
                self.wake_tasks_if_changed(id, &outcome);
            }
            let conditions = match outcome {
                PassOutcome::Done => Vec::new(),
                PassOutcome::Retry => {
                    self.dirty.insert(item);
                    Vec::new()
                }
                PassOutcome::Blocked(conditions) => conditions,
                PassOutcome::BlockedByService(service) => {
                    // The service was complete, but something that its spec names may have changed
                    // since.
                    if let hash_map::Entry::Vacant(entry) = self.last_conditions.entry(service) {
                        entry.insert(Vec::new());
                        self.dirty.services.insert(service);
                    }
                    vec![WakeCondition::Service(service)]
                }
            };
            self.blocked.finished(item, conditions, begun);
        }
    }

    /// Retries the tasks of a service if the service's result changed.
    fn wake_tasks_if_changed(&mut self, id: ServiceId, outcome: &PassOutcome) {
        let changed = match outcome {
            PassOutcome::Blocked(conditions) => {
                self.last_conditions.insert(id, conditions.clone()).as_ref() != Some(conditions)
            }
            PassOutcome::Retry => false,
            PassOutcome::Done | PassOutcome::BlockedByService(_) => {
                self.last_conditions.remove(&id).is_some()
            }
        };
        if changed {
            self.blocked.trigger(WakeCondition::Service(id));
        }
    }
}
