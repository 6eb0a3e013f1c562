//! A stored swarm with one service, for tests. Times are seconds before the check.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::{labels::STACK, task::task_end};
use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentState, DiagnosisManager, ServiceProgress},
    swarmkit::{
        ContainerSpec, ContainerStatus, Mount, ReplicatedService, Service, ServiceSpec, Task,
        TaskSpec, TaskState, TaskStatus, UpdateStatus, mount, service_spec::Mode,
        task_spec::Runtime, task_status::RuntimeStatus, update_status::UpdateState,
    },
};
use skep_records::Typed;
use skep_resource_usage::Reports;
use skep_store::{
    Store,
    solo::{Solo, lead_alone},
};

use crate::{
    Facts,
    samples::{self, engine, facts, id, manager, named},
    sites::tests::running,
};

pub const NOW: i64 = samples::NOW as i64;
pub const DAY: i64 = 24 * 60 * 60;

pub fn ago(seconds: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds: NOW - seconds, nanos: 0 })
}

pub fn service(name: &str, replicas: u64) -> Service {
    let mut annotations = named(name);
    annotations.labels.insert(STACK.into(), "shop".into());
    let source = format!("{name}_data");
    let mounts = vec![Mount { r#type: mount::Type::Volume.into(), source, ..Default::default() }];
    let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
    let spec = ServiceSpec {
        annotations: Some(annotations),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas })),
        ..Default::default()
    };
    Service { id: id(name), spec: Some(spec), ..Default::default() }
}

pub fn updated(state: UpdateState, seconds: i64) -> Service {
    let status =
        UpdateStatus { state: state.into(), started_at: ago(seconds), ..Default::default() };
    Service { update_status: Some(status), ..service("web", 1) }
}

pub fn status(state: TaskState, seconds: i64) -> Option<TaskStatus> {
    let container = ContainerStatus { container_id: "c".into(), ..Default::default() };
    Some(TaskStatus {
        state: state.into(),
        timestamp: ago(seconds),
        applied_at: ago(seconds),
        err: if state == TaskState::Failed { "exit 1" } else { "" }.into(),
        runtime_status: Some(RuntimeStatus::Container(container)),
        ..Default::default()
    })
}

/// A task of the service web that has run since this time. Its ID is that time.
pub fn started(seconds: i64) -> Task {
    let (id, status) = (seconds.to_string(), status(TaskState::Running, seconds));
    Task { id, slot: 1, status, ..running(&service("web", 1), "a") }
}

pub fn ended(from: i64, until: i64, state: TaskState) -> Task {
    let desired_state = TaskState::Shutdown.into();
    let mut task = Task { status: status(state, until), desired_state, ..started(from) };
    task_end::record(&started(from), &mut task, false);
    task
}

pub fn starting(seconds: i64) -> Task {
    Task { status: status(TaskState::Starting, seconds), ..started(seconds) }
}

pub struct Swarm {
    pub store: Store,
    age: Arc<AtomicI64>,
    pub managers: Vec<DiagnosisManager>,
    pub reports: Reports,
    _leader: Solo,
}

impl Swarm {
    /// The manager a, and this service with these tasks.
    pub async fn new(service: Service, tasks: Vec<Task>) -> Swarm {
        let age = Arc::new(AtomicI64::new(0));
        let shared = age.clone();
        let now =
            move || UNIX_EPOCH + Duration::from_secs((NOW - shared.load(Ordering::Relaxed)) as u64);
        let store = Store::new(Arc::new(now), StdRng::seed_from_u64(1));
        let _leader = lead_alone(&store);
        let swarm = Swarm {
            store,
            age,
            managers: vec![manager("a")],
            reports: Reports::default(),
            _leader,
        };
        swarm.create(DAY, engine("a")).await;
        swarm.create(DAY, service).await;
        for task in tasks {
            swarm.create(task.id.parse().unwrap(), task).await;
        }
        swarm
    }

    pub async fn create(&self, age: i64, object: impl skep_store::Object) {
        self.age.store(age, Ordering::Relaxed);
        self.store.update(|tx| tx.create(object)).await.unwrap();
    }

    pub async fn save(&self, record: impl Typed) {
        self.store.update(|tx| skep_records::save(tx, &record)).await.unwrap();
    }

    pub async fn deploy(&self, number: u64, state: DeploymentState, seconds: i64) {
        let deployment = Deployment {
            stack: "shop".into(),
            number,
            state: state.into(),
            submitted_at: ago(seconds + 10),
            finished_at: ago(seconds),
            progress: vec![ServiceProgress { name: "web".into(), ..Default::default() }],
            ..Default::default()
        };
        self.save(deployment).await;
    }

    /// Applies `rules` to the swarm as it is now.
    pub fn decide<T>(&self, rules: fn(&Facts<'_>) -> T) -> T {
        let (view, samples) = (self.store.view(), self.reports.samples());
        rules(&Facts { tables: Some(&view), samples: Some(&samples), ..facts(&self.managers) })
    }
}
