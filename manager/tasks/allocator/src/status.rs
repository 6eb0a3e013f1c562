//! The allocator's state on the leader, published for metrics and warnings.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use skep_proto::{ids::NodeId, swarmkit::Network};
use skep_store::Tables;

use super::{AllocationCache, BlockReason, NetworkRoom, audit};

/// Findings that are logged one by one.
const FINDINGS_LOGGED_MAX: usize = 20;

/// The status of the allocator. Clones share it. Empty while another manager leads.
#[derive(Clone, Default)]
pub struct AllocatorStatus(Arc<Inner>);

#[derive(Default)]
struct Inner {
    cache: AllocationCache,
    findings: AtomicU64,
    /// Nodes that lack a load balancer address, and why.
    waiting: Mutex<BTreeMap<NodeId, String>>,
}

impl AllocatorStatus {
    /// Returns the allocation cache, for components that create tasks.
    pub fn cache(&self) -> AllocationCache {
        self.0.cache.clone()
    }

    /// Returns the number of inconsistent allocations found when this manager became the leader.
    pub fn findings(&self) -> u64 {
        self.0.findings.load(Ordering::Relaxed)
    }

    /// Returns how many addresses each overlay network has left, sorted by name. This is cheap,
    /// regardless of the number of tasks.
    pub fn networks(&self, tables: &Tables) -> Vec<NetworkRoom> {
        let usage = self.0.cache.usage();
        let rooms = usage.into_iter().filter_map(|(id, subnets)| {
            // A removed network that tasks are still on gets no new ones.
            NetworkRoom::new(tables.get::<Network>(&id)?, &subnets)
        });
        let mut rooms: Vec<NetworkRoom> = rooms.collect();
        rooms.sort_by(|one, other| (&one.name, &one.id).cmp(&(&other.name, &other.id)));
        rooms
    }

    /// Returns the nodes that are waiting for a load balancer address, grouped by reason.
    pub fn waiting_nodes(&self) -> BTreeMap<String, Vec<NodeId>> {
        let mut by_reason: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for (node, reason) in &*self.0.waiting.lock() {
            match by_reason.get_mut(reason) {
                Some(nodes) => nodes.push(*node),
                None => {
                    by_reason.insert(reason.clone(), vec![*node]);
                }
            }
        }
        by_reason
    }

    /// Returns the number of nodes that are waiting for a load balancer address.
    pub fn waiting_nodes_total(&self) -> usize {
        self.0.waiting.lock().len()
    }

    /// Records why a node lacks addresses. An empty list clears the record.
    pub(super) fn node_waits(&self, node: NodeId, reasons: &[BlockReason]) {
        let mut waiting = self.0.waiting.lock();
        if reasons.is_empty() {
            waiting.remove(&node);
        } else {
            let reasons: Vec<String> = reasons.iter().map(BlockReason::to_string).collect();
            waiting.insert(node, reasons.join("; "));
        }
    }

    /// Marks this manager as the leader until the result is dropped. Logs the inconsistencies that
    /// the store has.
    pub(super) fn begin(&self, tables: &Tables) -> Leading {
        // Changes in progress resolve themselves.
        let found = audit::audit(tables);
        let wrong: Vec<_> = found.iter().filter(|finding| !finding.may_pass()).collect();
        self.0.findings.store(wrong.len() as u64, Ordering::Relaxed);
        for finding in wrong.iter().take(FINDINGS_LOGGED_MAX) {
            tracing::warn!("networks: {finding}");
        }
        if !wrong.is_empty() {
            tracing::warn!(
                count = wrong.len(),
                "inconsistent network allocations found; run `skep network check`"
            );
        }
        Leading(self.clone())
    }
}

/// Held while this manager leads.
pub(super) struct Leading(AllocatorStatus);

impl Drop for Leading {
    fn drop(&mut self) {
        self.0.0.cache.clear();
        self.0.0.waiting.lock().clear();
    }
}
