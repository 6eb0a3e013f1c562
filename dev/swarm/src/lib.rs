//! A swarm in memory and in virtual time: the real store and the control loops that run tasks.
//! The tests of volumes, stacks and backups add their own loops and [`Workers`].

#![allow(missing_docs)]

mod workers;

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocatorStatus;
use skep_ca::Clock;
use skep_orchestrator::MetricQuery;
use skep_proto::swarmkit::{
    Cluster, ClusterSpec, Node, Task, TaskState,
    node_spec::{Availability, Membership},
    node_status::State,
};
use skep_store::{
    Store, StoreError, Tx,
    solo::{Solo, lead_alone},
};
use tokio::task::JoinSet;

pub use self::workers::{CRASHES, EXITS, MISSING, STOPS_SLOWLY, Workers, image, next_state};

/// The only manager. Its loops end when it is dropped.
pub struct Leader {
    pub store: Store,
    pub clock: Clock,
    /// The values that every Prometheus query returns.
    pub metric: Arc<Mutex<Vec<f64>>>,
    /// The loops of the current leadership.
    pub loops: JoinSet<()>,
    /// How many leaderships have begun.
    pub leaders: u64,
    _solo: Solo,
}

impl Leader {
    /// A new swarm with these nodes. No loop runs yet.
    pub async fn of(nodes: &[&str]) -> Leader {
        let clock = Clock::manual(UNIX_EPOCH + Duration::from_secs(1_800_000_000));
        let leader = Leader::new(clock, StdRng::seed_from_u64(1), None);
        leader.create_swarm(nodes, 5).await;
        leader
    }

    /// A leader whose store is empty, or a copy of `original`.
    pub fn new(clock: Clock, rng: StdRng, original: Option<&Store>) -> Leader {
        let time = clock.clone();
        let store = Store::new(Arc::new(move || time.now()), rng);
        if let Some(state) = original.map(Store::snapshot) {
            let encoded = state.encode(&Default::default());
            store.restore(state.index(), &encoded).expect("it was just encoded");
        }
        let _solo = lead_alone(&store);
        Leader { store, clock, metric: Arc::default(), loops: JoinSet::new(), leaders: 0, _solo }
    }

    /// Stores the cluster and its nodes. Each slot keeps `history_limit` tasks.
    pub async fn create_swarm(&self, nodes: &[&str], history_limit: i64) {
        let mut spec = ClusterSpec::default();
        spec.annotations.get_or_insert_default().name = "default".into();
        spec.orchestration.get_or_insert_default().task_history_retention_limit = history_limit;
        let created = self.store.update(|tx| {
            tx.create(Cluster { id: "cluster".into(), spec: Some(spec), ..Default::default() })?;
            nodes.iter().try_for_each(|id| create_node(tx, id))
        });
        created.await.expect("the store is empty");
    }

    /// Ends all loops, and starts the common ones again, as the next leader does.
    pub fn begin_leadership(&mut self, workers: Box<dyn Workers>, rng: StdRng) {
        let (store, clock) = (|| self.store.clone(), || self.clock.clone());
        let allocator = AllocatorStatus::default();
        let mut loops = JoinSet::new();
        loops.spawn(skep_orchestrator::run(store(), allocator.cache(), clock(), rng));
        loops.spawn(skep_orchestrator::supervise_updates(store(), self.query()));
        loops.spawn(skep_allocator::run(store(), allocator));
        loops.spawn(skep_scheduler::run(store(), clock()));
        loops.spawn(skep_cron::run(store(), clock()));
        loops.spawn(workers::run(store(), clock(), workers));
        (self.loops, self.leaders) = (loops, self.leaders + 1);
    }

    /// A Prometheus that answers with `metric`.
    pub fn query(&self) -> MetricQuery {
        let metric = self.metric.clone();
        Arc::new(move |_, _| Box::pin(std::future::ready(Ok(metric.lock().clone()))))
    }

    pub async fn end(&self, task: &Task, state: TaskState) {
        let end = |task: &mut Task| task.status.get_or_insert_default().set_state(state);
        self.store.update(|tx| tx.modify::<Task>(&task.id.parse().unwrap(), end)).await.unwrap();
    }

    pub async fn change_node(&self, id: &str, change: impl FnOnce(&mut Node)) {
        self.store.update(|tx| tx.modify::<Node>(&id.parse().unwrap(), change)).await.unwrap();
    }

    pub async fn set_node_state(&self, id: &str, state: State) {
        self.change_node(id, |node| node.status.get_or_insert_default().set_state(state)).await;
    }

    pub async fn set_availability(&self, id: &str, to: Availability) {
        self.change_node(id, |node| node.spec.get_or_insert_default().set_availability(to)).await;
    }
}

pub async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// Stores a node that is ready. Its host name is its ID.
pub fn create_node(tx: &mut Tx, id: &str) -> Result<(), StoreError> {
    let mut node = Node { id: id.into(), ..Default::default() };
    node.spec.get_or_insert_default().set_membership(Membership::Accepted);
    node.status.get_or_insert_default().set_state(State::Ready);
    node.description.get_or_insert_default().hostname = id.into();
    tx.create(node).map(drop)
}
