//! A swarm in memory, and stacks for it.

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_deployer::{
    history::{History, is_unfinished},
    references::{by_name, container},
};
use skep_objects::{
    task::{containers::is_running, task_end::run_time},
    volumes::service_name,
};
use skep_proto::{
    skep::{
        DependencyCondition, Deployment, DeploymentPlan, DeploymentRequest, ServiceDependency,
        StackFile, StackService, deployment_request::Source,
    },
    swarmkit::{service_spec::Mode, task_spec::Runtime, *},
};
use skep_store::{By, Object, Store};
use skep_test_swarm::{Leader, Workers, image, next_state};
use tokio::time::sleep;

use crate::Deployer;

pub use skep_test_swarm::{CRASHES, EXITS, MISSING, pass};

/// An image whose tasks crash shortly after the default monitor time.
pub const CRASHES_LATER: &str = "crashes-later";
/// An image whose tasks do not stop until a test ends them.
pub const HANGS: &str = "hangs";

pub struct World {
    leader: Leader,
    pub deployer: Deployer,
    /// The nodes' reports about the resource usage of their tasks.
    pub reports: skep_resource_usage::Reports,
    starts: Starts,
}

impl Deref for World {
    type Target = Leader;

    fn deref(&self) -> &Leader {
        &self.leader
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut Leader {
        &mut self.leader
    }
}

impl World {
    /// A swarm whose leader runs deployments.
    pub async fn new() -> World {
        let mut world = World::without_controller().await;
        world.start_controller();
        world
    }

    pub async fn without_controller() -> World {
        let leader = Leader::of(&["node1", "node2"]).await;
        let (store, clock) = (leader.store.clone(), leader.clock.clone());
        let spec =
            NetworkSpec { annotations: named("ingress"), ingress: true, ..Default::default() };
        let ingress = Network { id: "ingress".into(), spec: Some(spec), ..Default::default() };
        store.update(|tx| tx.create(ingress)).await.unwrap();
        let deployer = Deployer::new(store, clock, StdRng::seed_from_u64(3));
        let mut world =
            World { leader, deployer, reports: Default::default(), starts: Starts::default() };
        world.restart_loops();
        world
    }

    /// Starts the control loops anew, as the next leader does; without the controller of
    /// deployments.
    pub fn restart_loops(&mut self) {
        let rng = StdRng::seed_from_u64(2 + 10 * self.leaders);
        self.leader.begin_leadership(Box::new(self.starts.clone()), rng);
        let (store, clock, query) = (self.store.clone(), self.clock.clone(), self.query());
        let loops = &mut self.leader.loops;
        loops.spawn(skep_resource_usage::autoscale::run(
            store.clone(),
            self.reports.clone(),
            query,
            clock,
        ));
        loops.spawn(skep_orchestrator::remove_obsolete_records(store));
    }

    pub fn start_controller(&mut self) {
        self.leader.loops.spawn(self.deployer.clone().run());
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

    /// Submits a request that must be refused, and returns the error message. Asserts that nothing
    /// was written.
    pub async fn refusal(&self, request: &DeploymentRequest) -> String {
        let before = self.objects();
        let status = self.deployer.submit(Default::default(), request.clone()).await.unwrap_err();
        assert!(self.objects() == before);
        status.message().to_owned()
    }

    pub async fn outcome(&self, deployment: Deployment) -> Deployment {
        for _ in 0..36_000 {
            let key = skep_records::Typed::key(&deployment);
            let stored: Deployment = skep_records::get(&self.store.view(), &key).unwrap().unwrap();
            if !is_unfinished(&stored) {
                return stored;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("the deployment has not ended within an hour: {:#?}", self.history());
    }

    /// Returns the deployments of the stack `shop`, newest first.
    pub fn history(&self) -> Vec<Deployment> {
        let history = History::read(&self.store.view(), "shop").unwrap();
        history.records.into_iter().map(|record| record.deployment).collect()
    }

    pub fn named<T: Object>(&self, name: &str) -> Option<Arc<T>> {
        self.store.view().find_one(By::Name(name.into())).cloned()
    }

    /// Returns the image of each service.
    pub fn images(&self) -> Vec<String> {
        let image =
            |mut spec: ServiceSpec| container(spec.task.as_mut().unwrap()).unwrap().image.clone();
        self.specs().into_values().map(image).collect()
    }

    /// Returns the specs of all services, with names in place of IDs.
    pub fn specs(&self) -> BTreeMap<String, ServiceSpec> {
        let view = self.store.view();
        let spec = |service: &Service| by_name(service.spec.as_ref().unwrap(), &*view);
        view.all::<Service>()
            .map(|service| (service.name().unwrap().into_owned(), spec(service)))
            .collect()
    }

    /// Returns the ID and spec version of each service, network, secret and config, by kind and
    /// name. The deployment history is left out.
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

    /// Returns how many tasks of a service were started.
    pub fn starts(&self, service: &str) -> usize {
        self.starts.0.lock().get(service).copied().unwrap_or_default()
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
        self.update(name, change).await;
        sleep(Duration::from_secs(30)).await;
    }

    pub async fn update(&self, name: &str, change: impl FnOnce(&mut ServiceSpec)) {
        let service = Service::clone(&self.named(name).unwrap());
        let mut spec = service.spec.clone().unwrap();
        change(&mut spec);
        self.store
            .update(|tx| skep_control::control::service::replace(tx, service, &spec))
            .await
            .unwrap();
    }
}

/// Workers that count how many tasks of each service they have started.
#[derive(Clone, Default)]
struct Starts(Arc<Mutex<BTreeMap<String, usize>>>);

impl Workers for Starts {
    fn step(&mut self, task: &Task, now: SystemTime) -> Option<(TaskState, String)> {
        let next = match image(task) {
            HANGS if is_running(task) => None,
            CRASHES_LATER if run_time(task, now).as_secs() >= 8 => next_state(task, CRASHES),
            image => next_state(task, image),
        }?;
        if next == TaskState::Running {
            *self.0.lock().entry(service_name(task).into()).or_default() += 1;
        }
        let error = match next {
            TaskState::Failed => "exit status 1",
            TaskState::Rejected => "no such image",
            _ => "",
        };
        Some((next, error.into()))
    }
}

pub fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

/// Returns the annotations of an object called `name` in the stack `shop`.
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
    Wanted(StackService { spec: Some(spec), ..Default::default() })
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
            restart: false,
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

/// Builds a request to deploy the stack `shop` with `--prune`, with the networks, secrets and
/// configs of `file`.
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
