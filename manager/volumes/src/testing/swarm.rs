//! A leader in memory, and three workers.

use std::{sync::Arc, time::UNIX_EPOCH};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocatorStatus;
use skep_ca::Clock;
use skep_control::control::service as services;
use skep_objects::{
    containers::is_running,
    task::{is_alive, is_on_lost_node, is_on_worker, state},
    volumes::{mounts, of_task, service_name},
};
use skep_proto::swarmkit::task_spec::Runtime;
use skep_resources::volumes::operations;
use skep_store::{
    Store, StoreError, Tx,
    solo::{Solo, lead_alone},
};
use tokio::{task::JoinSet, time::sleep};

use super::{nodes::FakeNodes, *};
use crate::{Volumes, pins};

const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// The service of each task that has started, and the writes that it has found.
type Starts = Arc<Mutex<Vec<(String, u64)>>>;

pub struct Swarm {
    pub store: Store,
    pub volumes: Volumes,
    pub nodes: Arc<FakeNodes>,
    starts: Starts,
    pub clock: Clock,
    pub loops: JoinSet<()>,
    pub leaders: u64,
    _solo: Solo,
}

impl Swarm {
    /// The service runs on node1, and has written once.
    pub async fn with(first: Spec) -> Swarm {
        let swarm = Swarm::new().await;
        for node in &NODES[1..] {
            swarm.set_availability(node, Availability::Pause).await;
        }
        swarm.create(first).await;
        for node in &NODES[1..] {
            swarm.set_availability(node, Availability::Active).await;
        }
        swarm
    }

    pub async fn new() -> Swarm {
        let clock = Clock::manual(UNIX_EPOCH + Duration::from_secs(1_800_000_000));
        let time = clock.clone();
        let store = Store::new(Arc::new(move || time.now()), StdRng::seed_from_u64(1));
        let (_solo, nodes) = (lead_alone(&store), Arc::<FakeNodes>::default());
        store.update(create_swarm).await.unwrap();
        let volumes =
            Volumes { store: store.clone(), reports: Default::default(), nodes: nodes.clone() };
        let (starts, loops) = (Starts::default(), JoinSet::new());
        let mut swarm = Swarm { store, volumes, nodes, starts, clock, loops, leaders: 0, _solo };
        swarm.change_leader();
        pass(1).await;
        swarm
    }

    /// Starts all loops anew.
    pub fn change_leader(&mut self) {
        let (store, clock) = (|| self.store.clone(), || self.clock.clone());
        let (allocator, rng) = (AllocatorStatus::default(), StdRng::seed_from_u64(self.leaders));
        let no_metrics: skep_orchestrator::MetricQuery =
            Arc::new(|_, _| Box::pin(std::future::pending()));
        let mut loops = JoinSet::new();
        loops.spawn(skep_orchestrator::run(store(), allocator.cache(), clock(), rng.clone()));
        loops.spawn(skep_orchestrator::supervise_updates(store(), no_metrics));
        loops.spawn(skep_allocator::run(store(), allocator));
        loops.spawn(skep_scheduler::run(store(), clock()));
        loops.spawn(skep_cron::run(store(), clock()));
        loops.spawn(self.volumes.clone().run(rng));
        loops.spawn(work(self.volumes.clone(), self.nodes.clone(), clock(), self.starts.clone()));
        (self.loops, self.leaders) = (loops, self.leaders + 1);
    }

    /// Creates or updates a service, and gives it time to start.
    pub async fn create(&self, spec: Spec) {
        self.write(spec).await;
        pass(10).await;
    }

    pub async fn write(&self, Spec(spec): Spec) {
        let name = id_of(&spec.annotations.clone().unwrap().name);
        let written = self.store.update(|tx| match tx.get_text::<Service>(&name).cloned() {
            Some(old) => services::replace(tx, Service::clone(&old), &spec).map(drop),
            None => services::insert(tx, name.clone(), &spec).map(drop),
        });
        written.await.unwrap();
    }

    pub async fn remove(&self, name: &str) {
        self.store.update(|tx| services::delete(tx, &id_of(name))).await.unwrap();
        pass(10).await;
    }

    /// Starts a run of a scheduled job, and gives it time to end.
    pub async fn run(&self, name: &str) {
        let job = self.store.view().get_text::<Service>(name).unwrap().clone();
        self.store.update(|tx| skep_cron::start_now(tx, &job)).await.unwrap();
        pass(20).await;
    }

    pub async fn end(&self, task: &Task, state: TaskState) {
        let end = |task: &mut Task| task.status.get_or_insert_default().set_state(state);
        self.store.update(|tx| tx.modify::<Task>(&task.id.parse().unwrap(), end)).await.unwrap();
    }

    pub async fn change_node(&self, id: &str, change: impl FnOnce(&mut Node)) {
        self.store.update(|tx| tx.modify::<Node>(&id.parse().unwrap(), change)).await.unwrap();
    }

    pub async fn set_availability(&self, id: &str, availability: Availability) {
        self.change_node(id, |node| {
            node.spec.get_or_insert_default().set_availability(availability)
        })
        .await;
    }

    pub async fn lose(&self, id: &str) {
        self.nodes.disk(id).is_silent = true;
        let down = node_status::State::Down;
        self.change_node(id, |node| node.status.get_or_insert_default().set_state(down)).await;
    }

    pub async fn bring_back(&self, id: &str) {
        self.nodes.disk(id).is_silent = false;
        let ready = node_status::State::Ready;
        self.change_node(id, |node| node.status.get_or_insert_default().set_state(ready)).await;
    }

    pub fn move_request(to: &str) -> MoveVolumesRequest {
        MoveVolumesRequest {
            names: vec!["data".into()],
            to_node_id: to.into(),
            max_downtime: Duration::from_secs(30).try_into().ok(),
            ..Default::default()
        }
    }

    pub async fn start_move(&self) -> Result<()> {
        self.volumes.start_moves(&Swarm::move_request("node2")).await.map(drop)
    }

    /// Moves the volume from node1 to node2.
    pub async fn complete_move(&self) {
        self.start_move().await.unwrap();
        assert_eq!(self.until(Phase::Done).await.phase(), Phase::Done);
    }

    pub async fn pin(&self, node: &str, force: bool) -> Result<VolumeChange> {
        let (name, node_id) = ("data".into(), node.into());
        self.pin_with(PinVolumeRequest { name, node_id, force, ..Default::default() }).await
    }

    pub async fn pin_with(&self, request: PinVolumeRequest) -> Result<VolumeChange> {
        let samples = self.volumes.reports.samples();
        Ok(self.store.update(|tx| pins::pin(tx, &samples, &request)).await?)
    }

    pub async fn unpin(&self) -> Result<VolumeChange> {
        let request = UnpinVolumeRequest { name: "data".into(), ..Default::default() };
        Ok(self.store.update(|tx| pins::unpin(tx, &request)).await?)
    }

    pub async fn remove_volume(&self, node: &str) -> Result<VolumeChange> {
        let (name, node_id) = ("data".into(), node.into());
        self.volumes.remove(&RemoveLocalVolumeRequest { name, node_id, ..Default::default() }).await
    }

    /// Waits until the last operation has reached this phase, or a later one.
    pub async fn until(&self, phase: Phase) -> VolumeOperation {
        for _ in 0..20_000 {
            let last = operations(&self.store.view()).pop();
            if let Some(operation) = last.filter(|operation| operation.phase() >= phase) {
                return operation;
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("{phase:?} was not reached: {:?}", operations(&self.store.view()).pop());
    }

    /// Checks the end of the operation, and where the database runs afterwards.
    pub async fn assert_end(&self, phase: Phase, message: &str, node: &str) {
        let operation = self.until(Phase::Done).await;
        assert!(operation.phase() == phase && operation.message.contains(message), "{operation:?}");
        pass(10).await;
        assert_eq!(self.nodes_of("db"), node, "{operation:?}");
        assert!(self.pins().iter().all(|pin| pin.lock.is_none()));
    }

    #[track_caller]
    pub fn assert_waits(&self, name: &str, reason: &str) {
        let alive = self.tasks(name).into_iter().filter(|task| is_alive(task));
        let errors = Vec::from_iter(alive.map(|task| task.status.clone().unwrap().err));
        assert!(errors.iter().any(|error| error.contains(reason)), "{errors:?}");
    }

    /// All tasks of a service, by slot.
    pub fn tasks(&self, name: &str) -> Vec<Arc<Task>> {
        let view = self.store.view();
        let mut tasks = Vec::from_iter(
            view.all::<Task>().filter(|task| task.service_id == id_of(name)).cloned(),
        );
        tasks.sort_by_key(|task| task.slot);
        tasks
    }

    /// The nodes of the running tasks, by slot.
    pub fn nodes_of(&self, name: &str) -> String {
        let running =
            self.tasks(name).into_iter().filter(|task| is_alive(task) && is_running(task));
        Vec::from_iter(running.map(|task| task.node_id.clone())).join(" ")
    }

    /// How many writes each task of a service has found at its start. Each adds one.
    pub fn starts(&self, name: &str) -> Vec<u64> {
        let starts = self.starts.lock();
        starts.iter().filter(|(service, _)| service == name).map(|(_, found)| *found).collect()
    }

    pub fn pins(&self) -> Vec<VolumePin> {
        skep_resources::list(&self.store.view(), &[]).flatten().collect()
    }

    /// `NODE: STATUS` of each copy, as `skep volume ls` has it.
    pub fn listed(&self) -> Vec<String> {
        let all = crate::listing::all(&self.store.view(), &self.volumes.reports.samples());
        all.iter().map(|volume| format!("{}: {}", volume.hostname, volume.status())).collect()
    }
}

/// The ID of a service is its name, as far as IDs allow.
fn id_of(name: &str) -> String {
    name.replace('_', "")
}

fn create_swarm(tx: &mut Tx) -> std::result::Result<(), StoreError> {
    let orchestration = Some(OrchestrationConfig { task_history_retention_limit: 5 });
    let spec = Some(ClusterSpec { orchestration, ..Default::default() });
    tx.create(Cluster { id: "cluster".into(), spec, ..Default::default() })?;
    for id in NODES {
        let mut node = Node { id: id.into(), ..Default::default() };
        node.spec.get_or_insert_default().set_membership(node_spec::Membership::Accepted);
        node.status.get_or_insert_default().set_state(node_status::State::Ready);
        node.description.get_or_insert_default().hostname = id.into();
        tx.create(node)?;
    }
    Ok(())
}

/// Moves each assigned task one state on, sends the reports, and advances the clock.
async fn work(volumes: Volumes, nodes: Arc<FakeNodes>, clock: Clock, starts: Starts) {
    const INTERVAL: Duration = Duration::from_millis(200);
    loop {
        for node in NODES {
            let is_stock = nodes.disk(node).is_stock;
            if is_stock || nodes.disk(node).is_silent {
                volumes.reports.remove(node);
            } else {
                volumes.reports.put(node.into(), nodes.disk(node).report());
            }
        }
        sleep(INTERVAL).await;
        clock.advance(INTERVAL);
        let advance = |tx: &mut Tx| {
            let tasks =
                tx.all::<Task>().filter(|task| is_on_worker(task) && !is_on_lost_node(tx, task));
            for mut task in Vec::from_iter(tasks.map(|task| Task::clone(task))) {
                let Some(mut next) = next_state(&task) else { continue };
                let lacked = lacked_path(&nodes, &task).filter(|_| next <= TaskState::Running);
                let err = lacked.map(|path| format!("bind source path does not exist: {path}"));
                if err.is_some() {
                    next = TaskState::Rejected;
                }
                if next == TaskState::Running {
                    starts.lock().push((service_name(&task).into(), start(&nodes, &task)));
                }
                let (state, timestamp) = (next.into(), Some(tx.now()));
                let runtime_status =
                    Some(task_status::RuntimeStatus::Container(Default::default()));
                task.status = Some(TaskStatus {
                    state,
                    timestamp,
                    runtime_status,
                    err: err.unwrap_or_default(),
                    ..Default::default()
                });
                tx.update(task)?;
            }
            Ok::<_, StoreError>(())
        };
        volumes.store.update(advance).await.unwrap();
    }
}

/// The source of a bind mount of a project that the task's node lacks.
fn lacked_path(nodes: &FakeNodes, task: &Task) -> Option<String> {
    let binds = mounts(task.spec.as_deref()).iter().filter(|mount| mount.bind_options.is_some());
    let disk = nodes.disk(&task.node_id);
    binds.map(|mount| mount.source.clone()).find(|path| !disk.paths.contains_key(path))
}

/// Creates the volume as an engine does, writes to it, and returns the writes before.
fn start(nodes: &FakeNodes, task: &Task) -> u64 {
    let mut disk = nodes.disk(&task.node_id);
    let found = disk.writes.unwrap_or(0);
    if service_name(task).starts_with("shop_") {
        for volume in of_task(task) {
            disk.others.entry(volume.name).or_default();
        }
        return found;
    }
    let writes = !of_task(task)[0].is_read_only && image(task) != IDLES;
    disk.writes = Some(found + u64::from(writes));
    found
}

fn next_state(task: &Task) -> Option<TaskState> {
    let now = TaskState::try_from(state(task)).unwrap();
    let next = match (now, image(task)) {
        _ if task.desired_state() > TaskState::Complete => TaskState::Shutdown,
        (TaskState::Running, EXITS | IDLES) => TaskState::Complete,
        (TaskState::Running, CRASHES) => TaskState::Failed,
        (_, MISSING) => TaskState::Rejected,
        _ => task.desired_state().clamp(TaskState::Ready, TaskState::Running),
    };
    (next > now).then_some(next)
}

fn image(task: &Task) -> &str {
    match task.spec.as_ref().and_then(|spec| spec.runtime.as_ref()) {
        Some(Runtime::Container(container)) if container.image.contains(CRASHING_DIGEST) => CRASHES,
        Some(Runtime::Container(container)) if container.image.contains(MISSING_DIGEST) => MISSING,
        Some(Runtime::Container(container)) => &container.image,
        _ => "",
    }
}
