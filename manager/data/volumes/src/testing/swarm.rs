//! A leader in memory, and three workers.

use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
    time::SystemTime,
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_control::control::service as services;
use skep_objects::{
    task::{containers::is_running, is_alive},
    volumes::{mounts, of_task, service_name},
};
use skep_records::volumes::operations;
use skep_test_swarm::{Leader, Workers, image, next_state};
use tokio::time::sleep;

use super::{nodes::FakeNodes, *};
use crate::{Volumes, pins};

const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// The service of each task that has started, and the writes that it has found.
type Starts = Arc<Mutex<Vec<(String, u64)>>>;

pub struct Swarm {
    leader: Leader,
    pub volumes: Volumes,
    pub nodes: Arc<FakeNodes>,
    starts: Starts,
}

impl Deref for Swarm {
    type Target = Leader;

    fn deref(&self) -> &Leader {
        &self.leader
    }
}

impl DerefMut for Swarm {
    fn deref_mut(&mut self) -> &mut Leader {
        &mut self.leader
    }
}

impl Swarm {
    /// Creates a swarm in which the service `first` runs on node1 and has written once.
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
        let leader = Leader::of(&NODES).await;
        let (store, nodes) = (leader.store.clone(), Arc::<FakeNodes>::default());
        let volumes = Volumes { store, reports: Default::default(), nodes: nodes.clone() };
        let mut swarm = Swarm { leader, volumes, nodes, starts: Starts::default() };
        swarm.change_leader();
        pass(1).await;
        swarm
    }

    /// Starts all loops anew.
    pub fn change_leader(&mut self) {
        let seed = self.leaders;
        let rng = || StdRng::seed_from_u64(seed);
        let (reports, nodes) = (self.volumes.reports.clone(), self.nodes.clone());
        let engines = Engines { reports, nodes, starts: self.starts.clone() };
        self.leader.begin_leadership(Box::new(engines), rng());
        self.leader.loops.spawn(self.volumes.clone().run(rng()));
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

    pub async fn lose(&self, id: &str) {
        self.nodes.disk(id).is_silent = true;
        self.set_node_state(id, node_status::State::Down).await;
    }

    pub async fn bring_back(&self, id: &str) {
        self.nodes.disk(id).is_silent = false;
        self.set_node_state(id, node_status::State::Ready).await;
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

    /// Returns the nodes of a service's running tasks, ordered by slot and joined with spaces.
    pub fn nodes_of(&self, name: &str) -> String {
        let running =
            self.tasks(name).into_iter().filter(|task| is_alive(task) && is_running(task));
        Vec::from_iter(running.map(|task| task.node_id.clone())).join(" ")
    }

    /// Returns how many writes each task of a service found when it started. Each task adds one
    /// write.
    pub fn starts(&self, name: &str) -> Vec<u64> {
        let starts = self.starts.lock();
        starts.iter().filter(|(service, _)| service == name).map(|(_, found)| *found).collect()
    }

    pub fn pins(&self) -> Vec<VolumePin> {
        skep_records::list(&self.store.view(), &[]).flatten().collect()
    }

    /// `NODE: STATUS` of each copy, as `skep volume ls` has it.
    pub fn listed(&self) -> Vec<String> {
        let all = crate::listing::all(&self.store.view(), &self.volumes.reports.samples());
        all.iter().map(|volume| format!("{}: {}", volume.hostname, volume.status())).collect()
    }
}

/// Returns a service's ID: its name without the underscores, which IDs do not allow.
fn id_of(name: &str) -> String {
    name.replace('_', "")
}

/// Workers whose tasks write to their volumes.
struct Engines {
    reports: skep_resource_usage::Reports,
    nodes: Arc<FakeNodes>,
    starts: Starts,
}

impl Workers for Engines {
    fn step(&mut self, task: &Task, _: SystemTime) -> Option<(TaskState, String)> {
        let next = match image(task) {
            IDLES => next_state(task, EXITS),
            image if image.contains(CRASHING_DIGEST) => next_state(task, CRASHES),
            image if image.contains(MISSING_DIGEST) => next_state(task, MISSING),
            image => next_state(task, image),
        }?;
        if next <= TaskState::Running
            && let Some(path) = lacked_path(&self.nodes, task)
        {
            return Some((TaskState::Rejected, format!("bind source path does not exist: {path}")));
        }
        if next == TaskState::Running {
            self.starts.lock().push((service_name(task).into(), start(&self.nodes, task)));
        }
        Some((next, String::new()))
    }

    fn report(&self) {
        for node in NODES {
            let disk = self.nodes.disk(node);
            if disk.is_stock || disk.is_silent {
                self.reports.remove(node);
            } else {
                self.reports.put(node.into(), disk.report());
            }
        }
    }
}

/// Returns the source of a project's bind mount that does not exist on the task's node, if any.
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
