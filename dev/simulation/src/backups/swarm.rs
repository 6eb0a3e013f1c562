//! A leader with the product's store and control loops, and two workers whose tasks write.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocatorStatus;
use skep_backups::Backups;
use skep_ca::Clock;
use skep_objects::{
    task::{is_on_lost_node, is_on_worker, state},
    volumes::{mounts, service_name},
};
use skep_proto::swarmkit::{
    Cluster, ClusterSpec, Node, OrchestrationConfig, Task, TaskState, TaskStatus, node_spec,
    node_status, task_status::RuntimeStatus,
};
use skep_store::{
    Store, StoreError, Tx,
    solo::{Solo, lead_alone},
};
use skep_volumes::Volumes;
use tokio::{task::JoinSet, time::sleep};

use super::{
    machines::Machines,
    storage::{Content, Line},
};

pub const NODES: [&str; 2] = ["node1", "node2"];
/// The interval at which workers report, and tasks write.
pub const TICK: Duration = Duration::from_millis(500);

/// A task has begun or ended.
#[derive(Debug)]
pub enum Event {
    /// With the data that it has found.
    Start {
        service: String,
        found: Vec<Content>,
    },
    Stop {
        service: String,
        at: i64,
    },
}

pub struct Swarm {
    pub backups: Backups,
    pub machines: Arc<Machines>,
    pub events: Arc<Mutex<Vec<Event>>>,
    line: Line,
    loops: JoinSet<()>,
    _leader: Solo,
}

impl Swarm {
    pub async fn new(clock: Clock, machines: Machines, rng: &mut StdRng) -> Swarm {
        let swarm = Swarm::on(new_store(&clock, rng), clock, machines, Line::Production, rng);
        swarm.store().update(create_objects).await.expect("the store is empty");
        swarm
    }

    /// The swarm that starts from snapshots of all disks of this one.
    pub fn cloned(&self, rng: &mut StdRng) -> Swarm {
        let clock = self.backups.clock.clone();
        let store = new_store(&clock, rng);
        let state = self.store().snapshot();
        store
            .restore(state.index(), &state.encode(&Default::default()))
            .expect("it was just encoded");
        Swarm::on(store, clock, self.machines.cloned(), Line::Clone, rng)
    }

    fn on(store: Store, clock: Clock, machines: Machines, line: Line, rng: &mut StdRng) -> Swarm {
        let _leader = lead_alone(&store);
        let machines = Arc::new(machines);
        let storage = Arc::new(machines.storage.clone());
        let backups = Backups {
            volumes: Volumes { store, reports: Default::default(), nodes: machines.clone() },
            clock,
            repositories: storage.clone(),
            state: storage,
            images: None,
        };
        let loops = JoinSet::new();
        let mut swarm = Swarm { backups, machines, events: Arc::default(), line, loops, _leader };
        swarm.change_leader(rng);
        swarm
    }

    pub fn store(&self) -> &Store {
        &self.backups.volumes.store
    }

    /// Starts all loops anew.
    pub fn change_leader(&mut self, rng: &mut StdRng) {
        let store = || self.store().clone();
        let clock = || self.backups.clock.clone();
        let allocator = AllocatorStatus::default();
        let mut loops = JoinSet::new();
        loops.spawn(skep_orchestrator::run(
            store(),
            allocator.cache(),
            clock(),
            StdRng::from_rng(rng),
        ));
        loops.spawn(skep_allocator::run(store(), allocator));
        loops.spawn(skep_scheduler::run(store(), clock()));
        loops.spawn(self.backups.volumes.clone().run(StdRng::from_rng(rng)));
        loops.spawn(self.backups.clone().run(StdRng::from_rng(rng)));
        let workers = Workers {
            backups: self.backups.clone(),
            machines: self.machines.clone(),
            events: self.events.clone(),
            line: self.line,
        };
        loops.spawn(workers.run());
        self.loops = loops;
    }

    /// Replaces a machine with an empty one, which joins with a new ID.
    pub async fn replace_machine(&self, old: &str, new: &str) {
        self.machines.disk(old).is_away = true;
        let replace = |tx: &mut Tx| {
            tx.remove::<Node>(&old.parse().expect("it is an ID"))?;
            let lost = tx.all::<Task>().filter(|task| task.node_id == old && is_on_worker(task));
            for mut task in Vec::from_iter(lost.map(|task| Task::clone(task))) {
                task.status.get_or_insert_default().set_state(TaskState::Orphaned);
                tx.update(task)?;
            }
            create_node(tx, new)
        };
        self.store().update(replace).await.expect("the node exists");
    }
}

fn new_store(clock: &Clock, rng: &mut StdRng) -> Store {
    let clock = clock.clone();
    Store::new(Arc::new(move || clock.now()), StdRng::from_rng(rng))
}

fn create_objects(tx: &mut Tx) -> Result<(), StoreError> {
    let orchestration = Some(OrchestrationConfig { task_history_retention_limit: 1 });
    let spec = Some(ClusterSpec { orchestration, ..Default::default() });
    tx.create(Cluster { id: "cluster".into(), spec, ..Default::default() })?;
    NODES.into_iter().try_for_each(|id| create_node(tx, id))
}

fn create_node(tx: &mut Tx, id: &str) -> Result<(), StoreError> {
    let mut node = Node { id: id.into(), ..Default::default() };
    node.spec.get_or_insert_default().set_membership(node_spec::Membership::Accepted);
    node.status.get_or_insert_default().set_state(node_status::State::Ready);
    node.description.get_or_insert_default().hostname = id.into();
    tx.create(node).map(drop)
}

struct Workers {
    backups: Backups,
    machines: Arc<Machines>,
    events: Arc<Mutex<Vec<Event>>>,
    line: Line,
}

impl Workers {
    async fn run(self) {
        let Volumes { store, reports, .. } = &self.backups.volumes;
        loop {
            for node in store.view().all::<Node>() {
                reports.put(node.id.as_str().into(), self.machines.disk(&node.id).report());
            }
            sleep(TICK).await;
            store.update(|tx| self.step(tx)).await.expect("the store leads");
        }
    }

    /// Moves each task one state on, and lets the running ones write.
    fn step(&self, tx: &mut Tx) -> Result<(), StoreError> {
        let since_1970 = self.backups.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let moment = since_1970.as_millis() as i64;
        let tasks =
            tx.all::<Task>().filter(|task| is_on_worker(task) && !is_on_lost_node(tx, task));
        for task in Vec::from_iter(tasks.cloned()) {
            let service = || service_name(&task).to_owned();
            let sources = || mounts(task.spec.as_deref()).iter().map(|mount| &mount.source);
            let was_running = state(&task) == TaskState::Running as i32;
            let next = match task.desired_state() {
                TaskState::Running => TaskState::Running,
                desired if desired > TaskState::Running => TaskState::Shutdown,
                _ => TaskState::Ready,
            };
            let mut disk = self.machines.disk(&task.node_id);
            if next == TaskState::Running {
                if !was_running {
                    let found =
                        sources().map(|source| disk.data.get(source).copied().unwrap_or_default());
                    self.events
                        .lock()
                        .push(Event::Start { service: service(), found: found.collect() });
                }
                let content = Content { line: self.line, moment, is_broken: false };
                disk.data.extend(sources().map(|source| (source.clone(), content)));
            } else if was_running {
                self.events.lock().push(Event::Stop { service: service(), at: moment / 1000 });
            }
            if next as i32 > state(&task) {
                let status = Some(TaskStatus {
                    state: next.into(),
                    timestamp: Some(tx.now()),
                    runtime_status: Some(RuntimeStatus::Container(Default::default())),
                    ..Default::default()
                });
                tx.update(Task { status, ..Task::clone(&task) })?;
            }
        }
        Ok(())
    }
}
