//! Nothing interrupts a task that has started. A simulated engine gets the real assignments.

use skep_agent::{
    Assignments, Executor as _, Reporter,
    simulated::{Nobody, SimulatedNode, SimulatedNodeConfig, Timers, script},
};
use skep_objects::{
    images::swarm_images::HOST, service::readiness::AWAITS_PORT_LABEL, task::stop_time,
};
use skep_proto::{
    leaving::LEAVING_LABEL,
    moves::{MOVE_LABEL, MOVED_LABEL},
    pairing::{MANAGER, ROLE_LABEL, SOCKET_LABEL, UNLIMITED_LOGS_LABEL, labels_mut},
    skep::SwarmImage,
    swarmkit::{
        Assignment, AssignmentChange, AssignmentsMessage, AssignmentsRequest, ContainerSpec, Mount,
        TaskSpec, assignment::Item, task_spec::Runtime,
    },
};

use super::*;

/// The stored states of a task that is starting: the engine may be ahead of the store.
const WHILE_STARTING: [TaskState; 3] = [TaskState::Assigned, TaskState::Ready, TaskState::Starting];

/// A dispatcher, and the engine of node `w`.
struct Scene {
    running: Running,
    session_id: String,
    stream: session_stream::Messages<AssignmentsMessage>,
    engine: Arc<SimulatedNode>,
}

impl Scene {
    async fn new() -> Scene {
        let running = Running::with(&[("w", State::Unknown)]).await;
        let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
        let engine = SimulatedNode::new(SimulatedNodeConfig {
            node_id: "w".into(),
            description: NodeDescription::default(),
            seed: 1,
            clock: skep_ca::Clock::manual(std::time::UNIX_EPOCH),
            timers: Timers::default(),
            witness: Arc::new(Nobody),
        });
        let stream = futures::stream::pending().boxed();
        let mut scene = Scene { running, session_id, stream, engine };
        scene.reopen().await;
        scene
    }

    /// Opens a stream that remembers nothing, as that of a new leader.
    async fn reopen(&mut self) -> Option<Task> {
        let request = from("w", AssignmentsRequest { session_id: self.session_id.clone() });
        self.stream = self.running.dispatcher.assignments(request).await.unwrap().into_inner();
        self.receive().await
    }

    /// Gives the engine the task in the next message, if one comes.
    async fn receive(&mut self) -> Option<Task> {
        let mut message = timeout(seconds(1), self.stream.next()).await.ok()??.unwrap();
        let Item::Task(task) = message.changes.pop()?.assignment?.item? else { return None };
        self.give(task.clone());
        Some(task)
    }

    fn give(&self, task: Task) {
        let assignment = Some(Assignment { item: Some(Item::Task(task)) });
        let change = AssignmentChange { assignment, ..Default::default() };
        self.engine.assign(Assignments::Incremental(vec![change]), &Reporter::default());
    }

    async fn store(&self, task: Task) {
        self.running.store.update(|tx| tx.create(task)).await.unwrap();
    }

    async fn assign(&mut self, task: Task) -> Task {
        self.store(task).await;
        self.receive().await.unwrap()
    }

    async fn change(&mut self, change: impl FnOnce(&mut Task)) -> Option<Task> {
        let id = "t".parse().unwrap();
        self.running.store.update(|tx| tx.modify::<Task>(&id, change)).await.unwrap();
        self.receive().await
    }

    async fn reach(&mut self, state: TaskState) -> Option<Task> {
        self.change(|task| task.status.get_or_insert_default().set_state(state)).await
    }

    /// Sets all that decides about the log limit, the socket and the pull token.
    async fn configure(&self, value: &str) {
        let labels = [(UNLIMITED_LOGS_LABEL, "true"), (ROLE_LABEL, MANAGER), (SOCKET_LABEL, value)];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.running.change("w", |node| labels_mut(node).extend(labels)).await;
        let image = SwarmImage {
            repository: "web".into(),
            digest: "sha256:1".into(),
            tags: vec!["1".into()],
            token: value.into(),
            ..Default::default()
        };
        self.running.store.update(|tx| skep_records::save(tx, &image)).await.unwrap();
    }

    fn is_starting(&self) -> bool {
        self.engine.count(TaskState::Starting) == 1
    }
}

/// A task that waits for its first health check for as long as a test runs.
fn slow(mut container: ContainerSpec) -> Task {
    container.labels.insert(script::LABEL.into(), "start=1h".into());
    let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    Task {
        spec: Some(spec.into()),
        desired_state: TaskState::Running.into(),
        ..task("t", "w", TaskState::Assigned)
    }
}

fn plain() -> Task {
    slow(ContainerSpec::default())
}

/// Tasks that get the socket, a pull token and a stop time.
fn with_additions() -> [Task; 3] {
    let socket = Mount { source: "/var/run/docker.sock".into(), ..Default::default() };
    [
        slow(ContainerSpec { mounts: vec![socket], ..Default::default() }),
        slow(ContainerSpec { image: format!("{HOST}/web:1"), ..Default::default() }),
        slow(ContainerSpec {
            stop_grace_period: seconds(90).try_into().ok(),
            ..Default::default()
        }),
    ]
}

fn add_label(task: &mut Task, name: &str) {
    task.annotations.get_or_insert_default().labels.insert(name.into(), "1s".into());
}

fn labelled(name: &str) -> Task {
    let mut task = plain();
    add_label(&mut task, name);
    task
}

/// All that an engine compares.
fn compared(task: Task) -> Task {
    Task { meta: None, status: None, ..task }
}

#[tokio::test(start_paused = true)]
async fn a_container_is_created_with_its_additions_and_started_without_them() {
    let mut created = Vec::new();
    for task in with_additions() {
        let mut scene = Scene::new().await;
        scene.configure("/skep.sock").await;
        created.push(scene.assign(task.clone()).await.container().unwrap().clone());
        assert_eq!(scene.engine.count(TaskState::Ready), 1);
        assert_eq!(scene.reach(TaskState::Preparing).await, None);
        assert_eq!(scene.reach(TaskState::Ready).await.unwrap().spec, task.spec);
        assert!(scene.is_starting());
    }
    assert_eq!(created[0].mounts[0].source, "/skep.sock");
    assert!(created[1].pull_options.is_some());
    assert_eq!(created[2].labels[stop_time::LABEL], "90");
}

#[tokio::test(start_paused = true)]
async fn no_log_limit_socket_token_or_stop_time_changes_a_started_task() {
    for task in with_additions().into_iter().chain([plain()]) {
        let mut scene = Scene::new().await;
        scene.assign(task.clone()).await;
        for state in [TaskState::Ready, TaskState::Starting, TaskState::Running] {
            scene.reach(state).await;
            scene.configure(&format!("/{state:?}")).await;
            let sent = Task { desired_state: task.desired_state, ..scene.reopen().await.unwrap() };
            assert_eq!(compared(sent), compared(task.clone()), "{state:?}");
            assert!(scene.is_starting(), "{state:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_label_that_comes_and_goes_does_not_interrupt_a_start() {
    for state in WHILE_STARTING {
        for name in [MOVE_LABEL, AWAITS_PORT_LABEL, "skep.of-a-later-feature"] {
            let mut scene = Scene::new().await;
            scene.assign(plain()).await;
            scene.reach(state).await;
            scene.change(|task| add_label(task, name)).await;
            scene.reopen().await;
            scene.change(|task| task.annotations = None).await;
            assert!(scene.is_starting(), "{name} in {state:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_leaving_is_sent_unchanged() {
    let mut scene = Scene::new().await;
    let first = scene.assign(plain()).await;
    scene.reach(TaskState::Running).await;
    let leaving = scene.change(|task| {
        task.set_desired_state(TaskState::Shutdown);
        add_label(task, LEAVING_LABEL);
    });
    assert_eq!(leaving.await.map(compared), Some(compared(first)));
}

#[tokio::test(start_paused = true)]
async fn a_start_that_a_stock_leader_has_begun_continues() {
    for state in WHILE_STARTING {
        for task in with_additions().into_iter().chain([labelled(AWAITS_PORT_LABEL)]) {
            let mut scene = Scene::new().await;
            scene.give(task.clone());
            let status = Some(TaskStatus { state: state.into(), ..Default::default() });
            scene.store(Task { status, ..task.clone() }).await;
            scene.reopen().await.unwrap();
            scene.reach(state.max(TaskState::Ready)).await;
            assert!(scene.is_starting(), "{state:?}: {task:?}");
            let last = scene.reach(TaskState::Running).await;
            assert!(last.is_none_or(|task| task.desired_state() == TaskState::Running));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_continues_under_a_stock_leader() {
    for task in with_additions().into_iter().chain([MOVED_LABEL, AWAITS_PORT_LABEL].map(labelled)) {
        let mut scene = Scene::new().await;
        scene.configure("/skep.sock").await;
        scene.assign(task.clone()).await;
        scene.reach(TaskState::Ready).await;
        scene.give(task.clone());
        assert!(scene.is_starting(), "{task:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_continues_when_a_stock_leader_gives_a_network_a_new_version() {
    let mut scene = Scene::new().await;
    let mut task = Task { networks: vec![Default::default()], ..plain() };
    scene.assign(task.clone()).await;

    task.networks[0].network = Some(Default::default());
    scene.give(task);

    assert!(scene.is_starting());
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_held_until_the_engine_has_its_final_spec_can_be_stopped() {
    let mut scene = Scene::new().await;
    let [task, ..] = with_additions();
    scene.assign(task).await;
    scene.change(|task| task.set_desired_state(TaskState::Shutdown)).await;
    assert_eq!(scene.engine.count(TaskState::Shutdown), 1);
}
