//! Three managers, a fleet of workers that records events, and one service.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use skep_agent::{
    fleet::{Fleet, FleetOptions},
    simulated::{Invariants, Stop},
};
use skep_ca::{PeerName, connect};
use skep_proto::skep::TransferLeadershipRequest;
use skep_proto::swarmkit::{
    Annotations, ContainerSpec, CreateServiceRequest, GetServiceRequest, HeartbeatRequest,
    ListServiceStatusesRequest, ListTasksRequest, ReplicatedService, RestartPolicy, Service,
    ServiceSpec, Task, TaskSpec, TaskState, UpdateConfig, UpdateServiceRequest,
    control_client::ControlClient, dispatcher_client::DispatcherClient, list_tasks_request,
    node_spec::Availability, restart_policy::RestartCondition, service_spec::Mode,
    task_spec::Runtime, update_status::UpdateState,
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster},
    wait,
};
use tonic::{Status, transport::Channel};

use crate::managers::support::{cluster, update_node};

const MANAGERS: usize = 3;
/// Timeout of an operation, including an election, the return of all workers and a busy machine.
const OPERATION_LIMIT: Duration = Duration::from_secs(120);
/// Tasks start after varying delays, so that operations take some time.
const SCRIPT: &str = "start=400ms,stop=100ms,jitter=0.5";
const IMAGE: &str = "example/web:1";
/// Tasks that an update replaces at a time.
const PARALLELISM: u64 = 4;

pub struct Scene {
    pub fleet: Fleet,
    cluster: SkepdCluster,
    rules: Arc<Invariants>,
    service_id: String,
    image: String,
    killed: Option<usize>,
}

impl Scene {
    /// Starts a service with this many tasks, and waits until they run.
    pub async fn new(workers: usize, tasks: usize) -> Scene {
        let cluster = cluster(MANAGERS).await;
        let first = &cluster.managers[0];
        for node in first.nodes().await.unwrap() {
            let drained = update_node(first, &node.id, |spec| {
                spec.set_availability(Availability::Drain);
            });
            drained.await.unwrap();
        }
        let rules = Arc::new(Invariants::default());
        let token = first.keys().await.unwrap().worker_join_token.parse().unwrap();
        let addrs = cluster.managers.iter().map(|m| m.addr().to_string()).collect();
        let options = FleetOptions { witness: rules.clone(), ..FleetOptions::new(addrs, token) };
        let fleet = Fleet::join(options, workers).await.unwrap();
        fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
        let request = CreateServiceRequest { spec: Some(spec(tasks)) };
        let created = first.control_client().create_service(request).await.unwrap();
        let service_id = created.into_inner().service.unwrap().id;
        let image = IMAGE.to_owned();
        let scene = Scene { fleet, cluster, rules, service_id, image, killed: None };
        scene.settle(tasks).await;
        scene
    }

    /// Number of running tasks, according to their nodes.
    pub fn running(&self) -> usize {
        self.fleet.count(TaskState::Running)
    }

    /// Number of these with this image.
    pub fn running_image(&self, image: &str) -> usize {
        let tasks = self.fleet.workers().iter().flat_map(|worker| worker.node().tasks());
        tasks.filter(|(task, state)| *state == TaskState::Running && task.image == image).count()
    }

    /// The image of the service.
    pub fn image(&self) -> &str {
        &self.image
    }

    /// The tasks that were told to stop since the last call.
    pub fn take_stops(&self) -> Vec<Stop> {
        self.rules.take_stops()
    }

    pub async fn scale(&self, tasks: usize) {
        let replicas = tasks as u64;
        self.update(|spec| spec.mode = Some(Mode::Replicated(ReplicatedService { replicas })))
            .await;
    }

    pub async fn update_image(&mut self, image: &str) {
        self.update(|spec| {
            if let Some(Runtime::Container(container)) =
                &mut spec.task.as_mut().expect("the spec has a task").runtime
            {
                container.image = image.to_owned();
            }
        })
        .await;
        self.image = image.to_owned();
    }

    pub async fn availability(&self, node_id: &str, availability: Availability) {
        let asked = async || {
            let change = |spec: &mut skep_proto::swarmkit::NodeSpec| {
                spec.set_availability(availability);
            };
            update_node(self.survivor(), node_id, change).await
        };
        wait::until("a node to be changed", SETTLE_LIMIT, asked).await.unwrap();
    }

    /// Waits until the workers meet a condition.
    pub async fn wait_until(&self, what: &str, wanted: impl Fn(&Scene) -> bool) {
        let look = async || if wanted(self) { Ok(()) } else { Err("not so") };
        wait::until(what, OPERATION_LIMIT, look).await.unwrap();
    }

    /// Kills the leader when `done` reports that this share of the operation is complete.
    pub async fn kill_leader_at(&mut self, share: f64, done: impl Fn(&Scene) -> f64) {
        let scene = &*self;
        let phase = async || match done(scene) {
            found if found >= share => Ok(()),
            found => Err(format!("{found:.2} of it is done")),
        };
        wait::until("the phase", OPERATION_LIMIT, phase).await.unwrap();
        let leader = self.cluster.leader().await.unwrap();
        self.cluster.managers[leader].kill();
        self.killed = Some(leader);
    }

    /// Makes the next manager the leader.
    pub async fn transfer_leadership(&self) {
        let next = &self.cluster.managers[(self.cluster.leader().await.unwrap() + 1) % MANAGERS];
        let request = TransferLeadershipRequest { target: next.name().to_owned() };
        next.raft_client().transfer_leadership(request).await.unwrap();
    }

    /// How many sessions the workers have opened.
    pub fn sessions(&self) -> usize {
        self.rules.sessions().values().map(Vec::len).sum()
    }

    /// Restarts the killed manager, and waits until all nodes are ready.
    pub async fn restart_manager(&mut self) {
        if let Some(killed) = self.killed.take() {
            self.cluster.managers[killed].restart().await.unwrap();
        }
        let all = MANAGERS + self.fleet.workers().len();
        self.cluster.managers[0].wait_until_ready(all, MANAGERS).await.unwrap();
    }

    /// Waits until exactly `tasks` tasks run, then checks all invariants.
    pub async fn settle(&self, tasks: usize) {
        let counted = async || {
            let statuses = {
                let services = vec![self.service_id.clone()];
                let request = ListServiceStatusesRequest { services };
                self.control().list_service_statuses(request).await
            };
            let statuses = statuses.map_err(|status| status.to_string())?.into_inner().statuses;
            let of = statuses.first().ok_or("the service has no status")?;
            let counts = (self.running(), of.running_tasks as usize, of.desired_tasks as usize);
            match counts {
                // This includes tasks that will be stopped, so check each slot.
                found if found == (tasks, tasks, tasks) => self.slots_run().await,
                found => Err(format!(
                    "{} tasks run on the workers, managers see {} of {}, {:?}",
                    found.0,
                    found.1,
                    found.2,
                    self.rules.broken()
                )),
            }
        };
        wait::until("all tasks to run", OPERATION_LIMIT, counted).await.unwrap();
        self.check_slots(tasks).await;
        self.check_sessions().await;
        assert_eq!(self.rules.broken(), [""; 0]);
    }

    pub async fn wait_until_updated(&self, state: UpdateState) {
        let updated = async || {
            let service = self.service().await.map_err(|status| status.to_string())?;
            match service.update_status {
                Some(status) if status.state() == state => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        wait::until("the update to end", OPERATION_LIMIT, updated).await.unwrap();
    }

    async fn wanted(&self) -> Result<Vec<Task>, Status> {
        let mut tasks = self.tasks().await?;
        tasks.retain(|task| task.desired_state() <= TaskState::Running);
        Ok(tasks)
    }

    /// Checks that every wanted task is running.
    async fn slots_run(&self) -> Result<(), String> {
        let wanted = self.wanted().await.map_err(|status| status.to_string())?;
        let state = |task: &Task| task.status.as_ref().map(|s| s.state());
        match wanted.iter().find(|task| state(task) != Some(TaskState::Running)) {
            None => Ok(()),
            Some(task) => Err(format!("the task of slot {} is {:?}", task.slot, state(task))),
        }
    }

    /// Checks that each slot has one wanted task, and that it is running.
    async fn check_slots(&self, count: usize) {
        let wanted = self.wanted().await.unwrap();
        let slots: BTreeSet<u64> = wanted.iter().map(|task| task.slot).collect();
        assert_eq!((wanted.len(), slots.len()), (count, count), "{slots:?}");
        self.slots_run().await.unwrap();
    }

    /// Only the last session of a node may be valid.
    async fn check_sessions(&self) {
        let leader = &self.cluster.managers[self.cluster.leader().await.unwrap()];
        for (node, sessions) in self.rules.sessions() {
            let worker = self.fleet.worker_of(&node).expect("it is one of the fleet");
            let tls = worker.security().client_config();
            let dial = connect::Dial::new(tls, PeerName::Manager);
            let channel = dial.connect(&leader.addr().to_string()).await.unwrap();
            let client = DispatcherClient::new(channel);
            for session_id in sessions {
                // A new leader cannot tell until the node has come to it.
                let refused = async || {
                    // Read it each time: the worker may be registering right now.
                    if worker.watch().borrow().session_id.as_ref() == Some(&session_id) {
                        return Ok(());
                    }
                    let request = HeartbeatRequest { session_id: session_id.clone() };
                    let answer = client.clone().heartbeat(request).await;
                    answer.err().map(drop).ok_or_else(|| format!("that of node {node} is answered"))
                };
                wait::until("an old session to be refused", SETTLE_LIMIT, refused).await.unwrap();
            }
        }
    }

    async fn update(&self, change: impl Fn(&mut ServiceSpec)) {
        let asked = async || -> Result<(), Status> {
            let service = self.service().await?;
            let mut spec = service.spec.unwrap_or_default();
            change(&mut spec);
            let request = UpdateServiceRequest {
                service_id: service.id,
                service_version: service.meta.and_then(|meta| meta.version),
                spec: Some(spec),
                ..Default::default()
            };
            self.control().update_service(request).await.map(drop)
        };
        wait::until("the service to be updated", SETTLE_LIMIT, asked).await.unwrap();
    }

    async fn service(&self) -> Result<Service, Status> {
        let service_id = self.service_id.clone();
        let request = GetServiceRequest { service_id, ..Default::default() };
        let reply = self.control().get_service(request).await?.into_inner();
        reply.service.ok_or_else(|| Status::not_found("the reply has no service"))
    }

    async fn tasks(&self) -> Result<Vec<Task>, Status> {
        let service_ids = vec![self.service_id.clone()];
        let filters = Some(list_tasks_request::Filters { service_ids, ..Default::default() });
        let reply = self.control().list_tasks(ListTasksRequest { filters }).await?;
        Ok(reply.into_inner().tasks)
    }

    fn control(&self) -> ControlClient<Channel> {
        self.survivor().control_client()
    }

    /// A running manager.
    fn survivor(&self) -> &Skepd {
        let running = self.cluster.managers.iter().find(|manager| manager.pid().is_some());
        running.expect("only one manager is killed at a time")
    }
}

fn spec(tasks: usize) -> ServiceSpec {
    let container = ContainerSpec {
        image: IMAGE.into(),
        labels: [("skep.sim".to_owned(), SCRIPT.to_owned())].into(),
        ..Default::default()
    };
    // One failure is allowed. Drains, updates and scaling must not count as failures.
    let restart = RestartPolicy {
        condition: RestartCondition::Any.into(),
        max_attempts: 1,
        ..Default::default()
    };
    let task = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        restart: Some(restart),
        ..Default::default()
    };
    ServiceSpec {
        annotations: Some(Annotations { name: "web".into(), ..Default::default() }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: tasks as u64 })),
        update: Some(UpdateConfig {
            parallelism: PARALLELISM,
            monitor: Some(Duration::from_millis(200).try_into().expect("it is short")),
            ..Default::default()
        }),
        ..Default::default()
    }
}
