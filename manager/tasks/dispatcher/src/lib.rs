//! The dispatcher serves the workers: sessions, heartbeats, assignments and status reports. It also
//! tracks which nodes are alive.
//!
//! The service works while [`run`] is running, which is while this manager leads. Otherwise every
//! call fails with "dispatcher is stopped". Pure modules decide: `liveness` (expired nodes),
//! `node_state` (changes of node objects), `session_message`, `assignment_set` (what a node runs),
//! `sent_task` (a task as its engine gets it), `status_reports` (accepted reports) and `timing`
//! (periods and limits). `clones` keeps each node's identity on one machine, and `task_ends` stores
//! the end of a task only when its container has stopped.
//!
//! An idle node costs one heartbeat, which only moves a deadline in memory. A change of an object
//! is read once, by `fan_out`, and queued for the sessions that it concerns (`assignment_queue`).
//! Bursts are combined into few messages (`assignment_stream`). Single containers wait until their
//! node knows its load balancer (`deferred`). Concurrent registrations share log entries.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod additions;
#[cfg(test)]
mod agent_tests;
mod assignment_queue;
mod assignment_set;
mod assignment_stream;
#[cfg(test)]
mod assignment_tests;
mod brake;
mod clones;
mod container_labels;
mod deferred;
mod dependencies;
mod docker_socket;
mod engine_probe;
mod fan_out;
mod forwarders;
mod gossip_contacts;
mod holder;
mod key_steps;
mod leadership;
mod listening_time;
mod liveness;
mod liveness_loop;
mod local_engine;
mod metrics;
mod node_state;
mod node_writes;
mod rate;
mod relay_service;
mod report_writes;
mod searching_engines;
mod sent_task;
mod service;
mod session_message;
mod session_stream;
mod sessions;
mod status_reports;
mod storm;
mod task_ends;
#[cfg(test)]
mod tests;
mod timing;
mod unanswered;
mod volumes;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use arc_swap::ArcSwapOption;
use skep_ca::Clock;
use skep_proto::ids::NodeId;
use skep_raft_group::RaftGroup;
use skep_store::Store;
use tokio::{
    sync::{Notify, mpsc},
    time::timeout,
};
use tonic::Status;

pub use self::metrics::DispatcherMetrics;
pub use self::service::calling_node;
pub use self::task_ends::Daemons;
use self::{
    assignment_queue::TaskChange, leadership::Leadership, node_writes::NodeWrite,
    timing::LEADER_START_TIMEOUT,
};

/// The dispatcher's configuration.
#[derive(Clone)]
pub struct DispatcherConfig {
    /// The store with the cluster's objects.
    pub store: Store,
    /// The managers, and the proof that this one leads.
    pub group: Arc<dyn RaftGroup>,
    /// This manager's node, which signs status reports.
    pub node_id: NodeId,
    /// The wall clock. Unlike the monotonic clock, it shows that the machine was suspended.
    pub clock: Clock,
    /// The secret drivers.
    pub plugins: skep_plugin_client::Plugins,
    /// The daemons that confirm the ends of tasks. Without them, the engines' reports suffice.
    pub daemons: Option<Arc<dyn Daemons>>,
    /// Decides session ids and the jitter of periods.
    pub seed: u64,
    /// The metrics.
    pub metrics: DispatcherMetrics,
}

/// The services Dispatcher and Sessions. Cheap to clone; clones are one dispatcher. Expects the
/// [`skep_api::Caller`] of each request in its extensions.
#[derive(Clone)]
pub struct DispatcherService {
    inner: Arc<Inner>,
}

struct Inner {
    config: DispatcherConfig,
    leadership: ArcSwapOption<Leadership>,
    /// Notified when this manager becomes the leader.
    began: Notify,
    /// Each leadership has its own seed, or it would hand out the session IDs of the last one.
    next_seed: AtomicU64,
}

impl DispatcherService {
    /// Creates a dispatcher, which stays stopped until [`run`] is called.
    pub fn new(config: DispatcherConfig) -> DispatcherService {
        let leadership = ArcSwapOption::empty();
        let (began, next_seed) = (Notify::new(), AtomicU64::new(config.seed));
        DispatcherService { inner: Arc::new(Inner { config, leadership, began, next_seed }) }
    }

    /// Returns the dispatcher's metrics.
    pub fn metrics(&self) -> &DispatcherMetrics {
        &self.inner.config.metrics
    }

    /// Returns the number of nodes that have a session with this manager.
    pub fn session_count(&self) -> usize {
        self.inner.leadership.load().as_ref().map_or(0, |leadership| leadership.sessions.len())
    }

    /// Sets whether another swarm has this swarm's ID. While one does, nodes that are not ready
    /// here are refused, because they work for the other swarm.
    pub fn set_duplicate_swarm(&self, has_duplicate_swarm: bool) {
        if let Ok(leadership) = self.leadership() {
            leadership.has_duplicate_swarm.store(has_duplicate_swarm, Ordering::Relaxed);
        }
    }

    fn leadership(&self) -> Result<Arc<Leadership>, Status> {
        let leadership = self.inner.leadership.load_full();
        leadership.ok_or_else(|| Status::aborted("dispatcher is stopped"))
    }

    /// Returns the leadership like [`leadership`](Self::leadership), but waits for a new leader to
    /// start serving. A refused node would back off for longer than that takes.
    async fn leadership_soon(&self) -> Result<Arc<Leadership>, Status> {
        if let Ok(leadership) = self.leadership() {
            return Ok(leadership);
        }
        let begins = async {
            loop {
                let began = self.inner.began.notified();
                tokio::pin!(began);
                began.as_mut().enable();
                if let Ok(leadership) = self.leadership() {
                    return leadership;
                }
                began.await;
            }
        };
        match timeout(LEADER_START_TIMEOUT, begins).await {
            Ok(leadership) => Ok(leadership),
            Err(_) => self.leadership(),
        }
    }
}

/// Serves nodes while this manager leads. Start it after everything up to the election is applied.
/// Never returns. When it is dropped all sessions end here. The next leader resumes them, or their
/// nodes register again.
///
/// Their state is not recorded then. The next leader knows within seconds which nodes are up, and
/// two writes per node at every change of leader would add nothing.
pub fn run(dispatcher: DispatcherService) -> impl Future<Output = ()> {
    // Not in the future: leaderships must begin in the order of the calls, whichever tasks run
    // them.
    let seed = dispatcher.inner.next_seed.fetch_add(1, Ordering::Relaxed);
    let config = DispatcherConfig { seed, ..dispatcher.inner.config.clone() };
    let (leadership, queue) = Leadership::begin(&config);
    dispatcher.inner.leadership.store(Some(leadership.clone()));
    dispatcher.inner.began.notify_waiters();
    run_loops(Serving { dispatcher, leadership }, queue)
}

async fn run_loops(serving: Serving, queue: mpsc::Receiver<NodeWrite>) {
    let leadership = &*serving.leadership;
    let DispatcherConfig { plugins, daemons, .. } = &serving.dispatcher.inner.config;
    let on_secrets =
        |node, task| leadership.sessions.task_changed(&node, task, TaskChange::Changed);
    tokio::join!(
        node_writes::run(leadership, queue),
        report_writes::run(leadership),
        task_ends::run(leadership, daemons.as_deref()),
        fan_out::store_changes(leadership),
        fan_out::membership_changes(leadership),
        liveness_loop::sweep(leadership),
        liveness_loop::record_unknown(leadership),
        liveness_loop::end_unconfirmed(leadership),
        engine_probe::run(leadership),
        searching_engines::run(leadership),
        forwarders::run(leadership),
        clones::listing::forget_silent(leadership),
        leadership.driver_secrets.run(&leadership.store, plugins, on_secrets),
    );
}

/// Ends the sessions when the loops do, however that comes about.
struct Serving {
    dispatcher: DispatcherService,
    leadership: Arc<Leadership>,
}

impl Drop for Serving {
    fn drop(&mut self) {
        // The next leadership may have begun in another task.
        self.dispatcher.inner.leadership.compare_and_swap(&Some(self.leadership.clone()), None);
        self.leadership.end();
    }
}
