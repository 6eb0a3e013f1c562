//! One pass of the allocator: many objects in one proposal, each allocated inside its transaction.

use std::fmt;

use skep_proto::{
    ids::{NetworkId, NodeId, ServiceId, TaskId},
    swarmkit::{Network, Service, Task},
};
use skep_store::{Refusal, Store, StoreError, Tx, UpdateError};
use skep_work::Activity;

use super::{
    AllocatorStatus, BlockReason,
    allocate::{AllocError, TxAllocator},
    block_reason::WakeCondition,
    cache::{AllocationCache, Allocations},
    decide::{is_new, service_of, stopped, with_block_reason},
    ports::PortTable,
};

/// An object to allocate for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Copy)]
pub(super) enum Item {
    Network(NetworkId),
    Service(ServiceId),
    Node(NodeId),
    Task(TaskId),
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Item::Network(id) => write!(f, "network {id}"),
            Item::Service(id) => write!(f, "service {id}"),
            Item::Node(id) => write!(f, "node {id}"),
            Item::Task(id) => write!(f, "task {id}"),
        }
    }
}

/// The result for one item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PassOutcome {
    /// The item has everything that it needs allocated.
    Done,
    /// Blocked until one of these conditions occurs. If there are none, only another spec helps.
    Blocked(Vec<WakeCondition>),
    /// Something that its service needs is missing, which waits for it.
    BlockedByService(ServiceId),
    /// The store did not take it for now.
    Retry,
}

/// One pass over some items.
pub(super) struct AllocationPass {
    store: Store,
    status: AllocatorStatus,
    cache: AllocationCache,
    /// The ports of all services, as the transaction sees them that is under way.
    ports: Option<PortTable>,
}

/// An item with its input.
pub(super) struct WorkItem {
    pub item: Item,
    /// If the item is a node: the networks that its tasks use.
    pub used: Vec<NetworkId>,
    /// If the item is a node: the networks in which its released address can be freed.
    pub expired: Vec<NetworkId>,
}

impl AllocationPass {
    pub fn new(store: Store, status: AllocatorStatus) -> AllocationPass {
        AllocationPass { store, cache: status.cache(), status, ports: None }
    }

    /// Decides on every item and writes it.
    pub async fn write(mut self, work: Vec<WorkItem>) -> Vec<(Item, PassOutcome)> {
        let store = self.store.clone();
        let results = store.batch_of_any_size(&work, |tx, work| self.process(tx, work)).await;
        let mut outcomes = Vec::with_capacity(work.len());
        for (work, result) in work.iter().zip(results) {
            let item = work.item;
            let outcome = match result {
                Ok(outcome) => outcome,
                Err(UpdateError::Refused(Refusal::TooLarge)) => {
                    tracing::error!(
                        ?item,
                        "allocation failed: the object is too large; make its spec smaller"
                    );
                    PassOutcome::Done
                }
                Err(UpdateError::Refused(_) | UpdateError::Unknown) => PassOutcome::Retry,
                Err(UpdateError::Aborted(error)) => {
                    tracing::error!(failing = Activity::Allocation.id(), %item, %error, "allocation failed");
                    PassOutcome::Done
                }
            };
            outcomes.push((item, outcome));
        }
        outcomes
    }

    fn process(&mut self, tx: &mut Tx, work: &WorkItem) -> Result<PassOutcome, StoreError> {
        if tx.changes() == 0 {
            // Perhaps a new transaction, and others wrote in between.
            self.ports = None;
        }
        let mut allocations = self.cache.sync(tx);
        let mut allocator =
            TxAllocator { tx, allocations: &mut allocations, ports: &mut self.ports };
        let result = match work.item {
            Item::Network(id) => network(&mut allocator, id),
            Item::Service(id) => service(&mut allocator, id),
            Item::Node(id) => node(&mut allocator, id, work, &self.status),
            Item::Task(id) => task(&mut allocator, id),
        };
        if result.is_err() {
            self.ports = None;
        }
        result
    }
}

/// Logs a block reason and turns it into an outcome.
fn outcome<T>(result: Result<T, AllocError>, what: &str) -> Result<PassOutcome, StoreError> {
    match result {
        Ok(_) => Ok(PassOutcome::Done),
        Err(AllocError::Blocked(reason)) => {
            tracing::warn!("{what} is blocked: {reason}");
            Ok(PassOutcome::Blocked(reason.wake_conditions()))
        }
        Err(AllocError::Store(error)) => Err(error),
    }
}

fn network(allocator: &mut TxAllocator<'_>, id: NetworkId) -> Result<PassOutcome, StoreError> {
    if allocator.tx.get::<Network>(&id).is_none() {
        return Ok(PassOutcome::Done);
    }
    match allocator.network(id.as_str()) {
        // The network is blocked for the inner reason.
        Err(AllocError::Blocked(BlockReason::Network { reason, .. })) => {
            outcome::<()>(Err(AllocError::Blocked(*reason)), &format!("network {id}"))
        }
        result => outcome(result, &format!("network {id}")),
    }
}

fn service(allocator: &mut TxAllocator<'_>, id: ServiceId) -> Result<PassOutcome, StoreError> {
    let Some(service) = allocator.tx.get::<Service>(&id).cloned() else {
        return Ok(PassOutcome::Done);
    };
    outcome(allocator.service(service), &format!("service {id}"))
}

fn node(
    allocator: &mut TxAllocator<'_>,
    id: NodeId,
    work: &WorkItem,
    status: &AllocatorStatus,
) -> Result<PassOutcome, StoreError> {
    let blocked = allocator.node(id, &work.used, &work.expired)?;
    status.node_waits(id, &blocked);
    for reason in &blocked {
        // Thousands of nodes may wait for one network, which is warned about as a whole.
        tracing::debug!("load balancer of node {id} is blocked: {reason}");
    }
    Ok(if blocked.is_empty() {
        PassOutcome::Done
    } else {
        PassOutcome::Blocked(blocked.iter().flat_map(BlockReason::wake_conditions).collect())
    })
}

fn task(allocator: &mut TxAllocator<'_>, id: TaskId) -> Result<PassOutcome, StoreError> {
    let now = allocator.tx.now();
    if let Some(task) = allocator.tx.get::<Task>(&id).and_then(|task| stopped(task, now)) {
        allocator.tx.update(task)?;
    }
    let Some(task) = allocator.tx.get::<Task>(&id).filter(|task| is_new(task)).cloned() else {
        return Ok(PassOutcome::Done);
    };
    let service = match service_of(allocator.tx, &task).cloned() {
        Some(service) => Some(service),
        None if task.service_id.is_empty() => None,
        // The service was removed; the orchestrator removes the task.
        None => return Ok(PassOutcome::Done),
    };
    let (result, of_service) = match service.map(|service| allocator.service(service)).transpose() {
        Ok(service) => (allocator.task(&task, service.as_deref(), now), false),
        Err(error) => (Err(error), true),
    };
    match result {
        Ok(task) => {
            let written = allocator.tx.update(task);
            written.inspect_err(|_| allocator.allocations.invalidate())?;
            Ok(PassOutcome::Done)
        }
        Err(AllocError::Blocked(reason)) => {
            if let Some(task) = with_block_reason(&task, &reason) {
                allocator.tx.update(task)?;
            }
            // A change of the service may also change the task's networks.
            Ok(match task.service_id.parse() {
                Ok(service) if of_service => PassOutcome::BlockedByService(service),
                Ok(service) => PassOutcome::Blocked(
                    reason
                        .wake_conditions()
                        .into_iter()
                        .chain([WakeCondition::Service(service)])
                        .collect(),
                ),
                Err(_) => PassOutcome::Blocked(reason.wake_conditions()),
            })
        }
        Err(AllocError::Store(error)) => Err(error),
    }
}

/// Allocates for a task that is being created, if possible; see [`create`](super::create).
pub(super) fn allocate_new_task(
    tx: &mut Tx,
    allocations: &mut Allocations,
    task: Task,
) -> Result<Task, StoreError> {
    let now = tx.now();
    let service = match service_of(tx, &task).cloned() {
        // Only the allocator's loop has the port table.
        Some(service) if !super::endpoint::has_ports(&service) => return Ok(task),
        Some(service) => Some(service),
        None if task.service_id.is_empty() => None,
        None => return Ok(task),
    };
    let mut allocator = TxAllocator { tx, allocations, ports: &mut None };
    let result = match service.map(|service| allocator.service(service)).transpose() {
        Ok(service) => allocator.task(&task, service.as_deref(), now),
        Err(error) => Err(error),
    };
    match result {
        Ok(pending) => Ok(pending),
        Err(AllocError::Blocked(_)) => Ok(task),
        Err(AllocError::Store(error)) => Err(error),
    }
}
