//! A swarm in memory, and stacks for it.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocatorStatus;
use skep_ca::Clock;
use skep_deployer::{
    history::{History, is_unfinished},
    references::{by_name, container},
};
use skep_objects::{
    task::{is_on_lost_node, state},
    task_end,
};
use skep_orchestrator::MetricQuery;
use skep_proto::{
    leaving::is_leaving,
    skep::{
        DependencyCondition, Deployment, DeploymentPlan, DeploymentRequest, ServiceDependency,
        StackFile, StackService, deployment_request::Source,
    },
    swarmkit::{service_spec::Mode, task_spec::Runtime, *},
};
use skep_store::{
    By, Object, Store, StoreError, Tx,
    solo::{Solo, lead_alone},
};
use tokio::{task::JoinSet, time::sleep};

use crate::Deployer;

/// The images that workers treat specially. Any other runs until it is stopped.
pub const EXITS: &str = "exits";
pub const CRASHES: &str = "crashes";
/// Its tasks crash a little later than the default monitor time.
pub const CRASHES_LATER: &str = "crashes-later";
pub const MISSING: &str = "missing";
/// Its tasks do not stop until a test ends them.
pub const HANGS: &str = "hangs";

pub struct World {
    pub store: Store,
    pub deployer: Deployer,
    pub clock: Clock,
    /// What every Prometheus query returns.
    pub metric: Arc<Mutex<Vec<f64>>>,
    /// What nodes say about the usage of their tasks.
    pub reports: skep_usage::Reports,
    /// How many tasks of each service were started.
    starts: Arc<Mutex<BTreeMap<String, usize>>>,
    loops: JoinSet<()>,
    leaders: u64,
    _solo: Solo,
}

impl World {
    /// A swarm whose leader runs deployments.
    pub async fn new() -> World {
        let mut world = World::without_controller().await;
        world.start_controller();
        world
    }

    pub async fn without_controller() -> World {
        let clock = Clock::manual(UNIX_EPOCH + Duration::from_secs(1_800_000_000));
        let time = clock.clone();
        let store = Store::new(Arc::new(move || time.now()), StdRng::seed_from_u64(1));
        let solo = lead_alone(&store);
        store.update(create_swarm).await.unwrap();
        let deployer = Deployer::new(store.clone(), clock.clone(), StdRng::seed_from_u64(3));
        let starts = Arc::default();
        let metric = Arc::default();
        let mut world = World {
            store,
            deployer,
            clock,
            metric,
            reports: Default::default(),
            starts,
            loops: JoinSet::new(),
            leaders: 0,
            _solo: solo,
        };
        world.restart_loops();
        world
    }

    /// Starts the control loops anew, as the next leader does; without the controller of
    /// deployments.
    pub fn restart_loops(&mut self) {
        let store = || self.store.clone();
        let clock = || self.clock.clone();
        let allocator = AllocatorStatus::default();
        let metric = Arc::clone(&self.metric);
        let query: MetricQuery =
            Arc::new(move |_, _| Box::pin(std::future::ready(Ok(metric.lock().clone()))));
        let mut loops = JoinSet::new();
        loops.spawn(skep_orchestrator::run(
            store(),
            allocator.cache(),
            clock(),
            StdRng::seed_from_u64(2 + 10 * self.leaders),
        ));
        loops.spawn(skep_allocator::run(store(), allocator));
        loops.spawn(skep_scheduler::run(store(), clock()));
        loops.spawn(skep_usage::autoscale::run(
            store(),
            self.reports.clone(),
            query.clone(),
            clock(),
        ));
        loops.spawn(skep_orchestrator::supervise_updates(store(), query));
        loops.spawn(skep_orchestrator::remove_obsolete_records(store()));
        loops.spawn(skep_cron::run(store(), clock()));
        loops.spawn(work(store(), clock(), Arc::clone(&self.starts)));
        (self.loops, self.leaders) = (loops, self.leaders + 1);
    }

    pub fn start_controller(&mut self) {
        self.loops.spawn(self.deployer.clone().run());
    }

    pub async fn submit(&self, request: &DeploymentRequest) -> DeploymentPlan {
        self.deployer.submit(Default::default(), request.clone()).await.unwrap()
    }

    /// Submits a request, and waits for its outcome.
    pub async fn deploy(&self, request: &DeploymentRequest) -> Deployment {
        self.outcome(self.submit(request).await.deployment.unwrap()).await
    }

    /// Deploys, which must succeed.
    pub async fn succeed(&self, request: &DeploymentRequest) -> Deployment {
        let deployment = self.deploy(request).await;
        assert_eq!(deployment.error, "");
        deployment
    }

    /// Why a request is refused. Nothing may be written.
    pub async fn refusal(&self, request: &DeploymentRequest) -> String {
        let before = self.objects();
        let status = self.deployer.submit(Default::default(), request.clone()).await.unwrap_err();
        assert!(self.objects() == before);
        status.message().to_owned()
    }

    pub async fn outcome(&self, deployment: Deployment) -> Deployment {
        for _ in 0..36_000 {
            let key = skep_resources::Typed::key(&deployment);
            let stored: Deployment =
                skep_resources::get(&self.store.view(), &key).unwrap().unwrap();
            if !is_unfinished(&stored) {
                return stored;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("the deployment has not ended within an hour: {:#?}", self.history());
    }

    /// The deployments of the stack `shop`, the newest first.
    pub fn history(&self) -> Vec<Deployment> {
        let history = History::read(&self.store.view(), "shop").unwrap();
        history.records.into_iter().map(|record| record.deployment).collect()
    }

    pub fn named<T: Object>(&self, name: &str) -> Option<Arc<T>> {
        self.store.view().find_one(By::Name(name.into())).cloned()
    }

    /// The image of each service.
    pub fn images(&self) -> Vec<String> {
        let image =
            |mut spec: ServiceSpec| container(spec.task.as_mut().unwrap()).unwrap().image.clone();
        self.specs().into_values().map(image).collect()
    }

    /// The specs of all services, with names in place of IDs.
    pub fn specs(&self) -> BTreeMap<String, ServiceSpec> {
        let view = self.store.view();
        let spec = |service: &Service| by_name(service.spec.as_ref().unwrap(), &*view);
        view.all::<Service>()
            .map(|service| (service.name().unwrap().into_owned(), spec(service)))
            .collect()
    }

    /// The ID and the spec version of each service, network, secret and config, by kind and name;
    /// without the history.
    pub fn objects(&self) -> BTreeMap<String, String> {
        fn add<T: Object>(
            store: &Store,
            all: &mut BTreeMap<String, String>,
            version: impl Fn(&T) -> String,
        ) {
            for object in store
                .view()
                .all::<T>()
                .filter(|object| !object.name().unwrap().contains(".deployment-"))
            {
                all.insert(
                    format!("{} {}", T::KIND, object.name().unwrap()),
                    format!("{} {}", object.id(), version(object)),
                );
            }
        }
        let mut all = BTreeMap::new();
        add(&self.store, &mut all, |service: &Service| format!("{:?}", service.spec_version));
        add(&self.store, &mut all, |_: &Network| String::new());
        add(&self.store, &mut all, |secret: &Secret| format!("{:?}", secret.annotations()));
        add(&self.store, &mut all, |config: &Config| format!("{:?}", config.annotations()));
        all
    }

    /// How many tasks of a service were started.
    pub fn starts(&self, service: &str) -> usize {
        self.starts.lock().get(service).copied().unwrap_or_default()
    }

    /// Changes the image of a service, as an operator would.
    pub async fn hotfix(&self, name: &str, image: &str) {
        self.change(name, |spec| {
            container(spec.task.as_mut().unwrap()).unwrap().image = image.into()
        })
        .await;
    }

    /// Updates a service, and gives the update time.
    pub async fn change(&self, name: &str, change: impl FnOnce(&mut ServiceSpec)) {
        let service = Service::clone(&self.named(name).unwrap());
        let mut spec = service.spec.clone().unwrap();
        change(&mut spec);
        self.store
            .update(|tx| skep_control::control::service::replace(tx, service, &spec))
            .await
            .unwrap();
        sleep(Duration::from_secs(30)).await;
    }
}

fn create_swarm(tx: &mut Tx) -> Result<(), StoreError> {
    let orchestration = Some(OrchestrationConfig { task_history_retention_limit: 5 });
    let spec = ClusterSpec { annotations: named("default"), orchestration, ..Default::default() };
    tx.create(Cluster { id: "cluster".into(), spec: Some(spec), ..Default::default() })?;
    let spec = NetworkSpec { annotations: named("ingress"), ingress: true, ..Default::default() };
    tx.create(Network { id: "ingress".into(), spec: Some(spec), ..Default::default() })?;
    for id in ["node1", "node2"] {
        tx.create(Node {
            id: id.into(),
            spec: Some(NodeSpec {
                membership: node_spec::Membership::Accepted.into(),
                ..Default::default()
            }),
            description: Some(NodeDescription { hostname: id.into(), ..Default::default() }),
            status: Some(NodeStatus {
                state: node_status::State::Ready.into(),
                ..Default::default()
            }),
            ..Default::default()
        })?;
    }
    Ok(())
}

/// Moves each assigned task one state towards its desired one, and lets the clock follow the
/// virtual time.
async fn work(store: Store, clock: Clock, starts: Arc<Mutex<BTreeMap<String, usize>>>) {
    const INTERVAL: Duration = Duration::from_millis(200);
    loop {
        sleep(INTERVAL).await;
        clock.advance(INTERVAL);
        let report = |tx: &mut Tx| {
            let changes: Vec<_> = tx
                .all::<Task>()
                .filter(|task| !is_on_lost_node(tx, task) && !is_leaving(task))
                .filter_map(|task| {
                    next_state(task, clock.now()).map(|next| (Task::clone(task), next))
                })
                .collect();
            for (mut task, next) in changes {
                if next == TaskState::Running {
                    *starts
                        .lock()
                        .entry(task.service_annotations.clone().unwrap().name)
                        .or_default() += 1;
                }
                let err = match next {
                    TaskState::Failed => "exit status 1",
                    TaskState::Rejected => "no such image",
                    _ => "",
                };
                let before = task.clone();
                task.status = Some(TaskStatus {
                    state: next.into(),
                    timestamp: Some(tx.now()),
                    err: err.into(),
                    ..Default::default()
                });
                if next == TaskState::Failed {
                    task_end::record(&before, &mut task, false);
                }
                tx.update(task)?;
            }
            Ok::<_, StoreError>(())
        };
        store.update(report).await.unwrap();
    }
}

fn next_state(task: &Task, time: SystemTime) -> Option<TaskState> {
    let Some(Runtime::Container(container)) = &task.spec.as_ref()?.runtime else { return None };
    let now = TaskState::try_from(state(task)).unwrap();
    let is_old = task_end::run_time(task, time) >= Duration::from_secs(8);
    let next = match (now, task.desired_state()) {
        (now, _) if now < TaskState::Assigned || now > TaskState::Running => return None,
        (TaskState::Running, _) if container.image == HANGS => return None,
        (_, desired) if desired > TaskState::Complete => TaskState::Shutdown,
        (TaskState::Running, _) if container.image.starts_with(EXITS) => TaskState::Complete,
        (TaskState::Running, _) if container.image == CRASHES => TaskState::Failed,
        (TaskState::Running, _) if container.image == CRASHES_LATER && is_old => TaskState::Failed,
        _ if container.image == MISSING => TaskState::Rejected,
        (_, desired) => desired.clamp(TaskState::Ready, TaskState::Running),
    };
    (next > now).then_some(next)
}

pub fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

/// The name and the label of an object of the stack `shop`.
pub fn of_shop(name: &str) -> Option<Annotations> {
    let labels = [(skep_deployer::names::STACK_LABEL.to_owned(), "shop".to_owned())].into();
    Some(Annotations { name: name.into(), labels, ..Default::default() })
}

/// Builds a service of a stack.
pub struct Wanted(pub StackService);

/// A service with one replica.
pub fn service(name: &str, image: &str) -> Wanted {
    let container = ContainerSpec { image: image.into(), ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    let mode = Some(Mode::Replicated(ReplicatedService { replicas: 1 }));
    let spec = ServiceSpec {
        annotations: of_shop(name),
        task: Some(task.into()),
        mode,
        ..Default::default()
    };
    Wanted(StackService { spec: Some(spec), after: Vec::new() })
}

impl Wanted {
    pub fn with(mut self, change: impl FnOnce(&mut ServiceSpec)) -> Wanted {
        change(self.0.spec.as_mut().unwrap());
        self
    }

    pub fn with_task(self, change: impl FnOnce(&mut TaskSpec)) -> Wanted {
        self.with(|spec| change(spec.task.as_mut().unwrap()))
    }

    pub fn job(self) -> Wanted {
        let job = ReplicatedJob { max_concurrent: 1, total_completions: 1 };
        self.with(|spec| spec.mode = Some(Mode::ReplicatedJob(job)))
    }

    pub fn global(self) -> Wanted {
        self.with(|spec| spec.mode = Some(Mode::Global(GlobalService {})))
    }

    pub fn never_restarted(self) -> Wanted {
        let condition = restart_policy::RestartCondition::None.into();
        self.with_task(|task| {
            task.restart = Some(RestartPolicy { condition, ..Default::default() })
        })
    }

    pub fn constraint(self, text: &str) -> Wanted {
        self.with_task(|task| task.placement.get_or_insert_default().constraints.push(text.into()))
    }

    pub fn port(self, published_port: u32) -> Wanted {
        let port = PortConfig { published_port, target_port: 80, ..Default::default() };
        self.with(|spec| spec.endpoint.get_or_insert_default().ports.push(port))
    }

    pub fn secret(self, name: &str) -> Wanted {
        let file = FileTarget { name: name.into(), uid: "0".into(), gid: "0".into(), mode: 0o444 };
        let target = Some(secret_reference::Target::File(file));
        let reference = SecretReference { secret_name: name.into(), target, ..Default::default() };
        self.with_task(|task| container(task).unwrap().secrets.push(reference))
    }

    pub fn after(
        mut self,
        service: &str,
        condition: DependencyCondition,
        optional: bool,
    ) -> Wanted {
        self.0.after.push(ServiceDependency {
            service: service.into(),
            condition: condition.into(),
            optional,
        });
        self
    }
}

pub fn secret(name: &str, data: &str) -> SecretSpec {
    SecretSpec { annotations: of_shop(name), data: data.to_owned().into(), ..Default::default() }
}

/// A request to deploy the stack `shop` with `--prune`.
pub fn shop(services: impl IntoIterator<Item = Wanted>) -> DeploymentRequest {
    shop_with(StackFile::default(), services)
}

/// The same with networks, secrets and configs.
pub fn shop_with(file: StackFile, services: impl IntoIterator<Item = Wanted>) -> DeploymentRequest {
    let file =
        StackFile { services: services.into_iter().map(|wanted| wanted.0).collect(), ..file };
    DeploymentRequest {
        stack: "shop".into(),
        source: Some(Source::File(file)),
        prune: true,
        ..Default::default()
    }
}

/// A request to roll `shop` back to the last deployment that worked.
pub fn rollback() -> DeploymentRequest {
    DeploymentRequest {
        stack: "shop".into(),
        source: Some(Source::RollbackTo(0)),
        ..Default::default()
    }
}
