//! Tests that a worker can read only its own tasks, and the secrets and configs that they currently
//! use.

use std::collections::BTreeSet;

use skep_proto::swarmkit::{
    AssignmentsMessage, AssignmentsRequest, RemoveServiceRequest, TaskState, TasksRequest,
    assignment::Item, assignment_change::AssignmentAction, assignments_message::Type,
};
use skep_testkit::skepd_process::SETTLE_LIMIT;
use tonic::Streaming;

use super::scene::{Scene, WorkerSession};

/// The content of an assignment stream so far.
struct Received {
    stream: Streaming<AssignmentsMessage>,
    kinds: Vec<Type>,
    /// The tasks of the worker.
    tasks: BTreeSet<String>,
    secrets: BTreeSet<String>,
    configs: BTreeSet<String>,
    /// Everything that was ever sent.
    named: BTreeSet<String>,
}

impl Received {
    /// Opens the stream, and reads the first message.
    async fn begin(worker_session: &WorkerSession) -> Received {
        let request = AssignmentsRequest { session_id: worker_session.session_id.clone() };
        let stream = worker_session.dispatcher().assignments(request).await.unwrap().into_inner();
        let mut received = Received {
            stream,
            kinds: Vec::new(),
            tasks: BTreeSet::new(),
            secrets: BTreeSet::new(),
            configs: BTreeSet::new(),
            named: BTreeSet::new(),
        };
        received.read().await;
        received
    }

    async fn read(&mut self) {
        let message = tokio::time::timeout(SETTLE_LIMIT, self.stream.message()).await;
        let message = message.expect("a message in time").unwrap().expect("the stream goes on");
        self.kinds.push(message.r#type());
        for change in message.changes {
            let action = change.action();
            let (held, id) = match change.assignment.unwrap().item.unwrap() {
                Item::Task(task) => (&mut self.tasks, task.id),
                Item::Secret(secret) => (&mut self.secrets, secret.id),
                Item::Config(config) => (&mut self.configs, config.id),
                Item::Volume(volume) => panic!("there are no volumes, but it names {}", volume.id),
            };
            self.named.insert(id.clone());
            match action {
                AssignmentAction::Update => held.insert(id),
                AssignmentAction::Remove => held.remove(&id),
            };
        }
    }

    async fn until(&mut self, enough: impl Fn(&Received) -> bool) {
        while !enough(self) {
            self.read().await;
        }
    }
}

fn only(id: &str) -> BTreeSet<String> {
    BTreeSet::from([id.to_owned()])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_can_read_only_what_its_own_tasks_use() {
    let scene = Scene::new().await;
    let near = scene.worker_session(0).await;
    let far = scene.forwarded_worker_session(1).await;
    let (mut near_received, mut far_received) =
        (Received::begin(&near).await, Received::begin(&far).await);

    let mut expected = Vec::new();
    for (name, worker_session) in [("near", &near), ("far", &far)] {
        let (secret, config) = (scene.secret(name).await, scene.config(name).await);
        let task = scene
            .run_with(name, &worker_session.node_id, vec![secret.clone()], vec![config.clone()])
            .await;
        expected.push((task, secret.secret_id, config.config_id));
    }
    // Not used by any task.
    scene.secret("idle").await;
    scene.config("idle").await;

    for (received, (task, secret, config)) in
        [(&mut near_received, &expected[0]), (&mut far_received, &expected[1])]
    {
        received.until(|received| !received.tasks.is_empty()).await;
        assert_eq!(received.tasks, only(&task.id));
        assert_eq!((&received.secrets, &received.configs), (&only(secret), &only(config)));
    }

    for (received, worker_session, (task, ..)) in
        [(&mut near_received, &near, &expected[0]), (&mut far_received, &far, &expected[1])]
    {
        // The deprecated Tasks method shows the same tasks, and replaces the stream.
        let request = TasksRequest { session_id: worker_session.session_id.clone() };
        let mut tasks = worker_session.dispatcher().tasks(request).await.unwrap().into_inner();
        let ids: BTreeSet<_> =
            tasks.message().await.unwrap().unwrap().tasks.into_iter().map(|t| t.id).collect();
        assert_eq!(ids, only(&task.id));
        drop(tasks);
        let mut named = std::mem::take(&mut received.named);
        *received = Received::begin(worker_session).await;
        received.named.append(&mut named);
        assert_eq!(received.kinds, [Type::Complete]);
    }

    // With the task, its secrets and configs are removed.
    for (received, worker_session, (task, ..)) in
        [(&mut near_received, &near, &expected[0]), (&mut far_received, &far, &expected[1])]
    {
        let request = RemoveServiceRequest { service_id: task.service_id.clone() };
        scene.control().remove_service(request).await.unwrap();
        let report = worker_session.report(&task.id, TaskState::Shutdown);
        worker_session.dispatcher().update_task_status(report).await.unwrap();
        received
            .until(|t| t.tasks.is_empty() && t.secrets.is_empty() && t.configs.is_empty())
            .await;
        assert!(
            received.kinds[1..].iter().all(|kind| *kind == Type::Incremental),
            "{:?}",
            received.kinds
        );
    }
    for (received, (task, secret, config)) in
        [(near_received, &expected[0]), (far_received, &expected[1])]
    {
        let all = BTreeSet::from([task.id.clone(), secret.clone(), config.clone()]);
        assert_eq!(received.named, all, "nothing else was ever named");
    }
}
