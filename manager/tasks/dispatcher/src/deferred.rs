//! Defers single containers until their node knows its load balancer.
//!
//! A node has a load balancer address in each overlay network of its tasks. The address arrives
//! with the session, the tasks with another stream, and an engine may process them in any order.
//! For containers of services it waits for the address. A single container without it is rejected
//! for good, and its `docker run` hangs until it gives up after 20 s. So such a task is deferred
//! for a moment.

use std::{collections::HashMap, sync::Arc};

use skep_allocator::{is_released, overlays};
use skep_objects::task::is_attachment;
use skep_proto::{
    ids::{NetworkId, TaskId},
    swarmkit::{Node, Task},
};
use tokio::time::Instant;

use super::{
    sessions::Session,
    timing::{LOAD_BALANCER_SETTLE_DELAY, LOAD_BALANCER_TIMEOUT},
};

/// Since when the node has known each of its load balancers.
#[derive(Debug, Default)]
pub(super) struct LoadBalancers {
    announced: HashMap<NetworkId, Instant>,
}

impl LoadBalancers {
    /// Records the load balancers that were sent to the node.
    pub fn announce(&mut self, node: &Node) {
        let now = Instant::now();
        let sent = node.attachments.iter().filter(|attachment| !is_released(attachment));
        let networks = sent.filter_map(|a| a.network.as_ref()?.id.parse().ok());
        let announced = |id: NetworkId| (id, self.announced.get(&id).copied().unwrap_or(now));
        self.announced = networks.map(announced).collect();
    }

    fn is_settled(&self, network: &NetworkId) -> bool {
        self.announced
            .get(network)
            .is_some_and(|announced| announced.elapsed() >= LOAD_BALANCER_SETTLE_DELAY)
    }
}

/// The deferred tasks of a stream, and since when.
#[derive(Debug)]
pub(super) struct DeferredTasks {
    session: Arc<Session>,
    since: HashMap<TaskId, Instant>,
}

impl DeferredTasks {
    /// Creates an empty set.
    pub fn new(session: Arc<Session>) -> DeferredTasks {
        DeferredTasks { session, since: HashMap::new() }
    }

    /// Whether to defer the task; if so, ask again later. The delay is limited, because a full
    /// network has no load balancer address to wait for.
    pub fn defers(&mut self, id: TaskId, task: &Task) -> bool {
        if !is_attachment(task) {
            return false;
        }
        let load_balancers = self.session.load_balancers.lock();
        let ready = overlays(task).all(|network| load_balancers.is_settled(&network));
        if ready
            || self.since.entry(id).or_insert_with(Instant::now).elapsed() >= LOAD_BALANCER_TIMEOUT
        {
            self.since.remove(&id);
            return false;
        }
        true
    }

    /// Forgets all but these.
    pub fn keep(&mut self, deferred: impl Fn(&TaskId) -> bool) {
        self.since.retain(|id, _| deferred(id));
    }
}
