//! Cluster volumes and secret drivers, as a node sees them.

use skep_proto::swarmkit::{
    AssignmentChange, AssignmentsMessage, AssignmentsRequest, ContainerSpec, Driver, Secret,
    SecretReference, SecretSpec, TaskSpec, UpdateVolumeStatusRequest, Volume, VolumeAttachment,
    VolumePublishStatus, VolumeSecret, VolumeSpec, assignment::Item, task_spec::Runtime,
    update_volume_status_request::VolumeStatusUpdate, volume_publish_status::State as Publish,
};
use skep_store::Object;
use skep_test_storage::{GET_SECRET, Storage};

use super::*;

struct Worker {
    running: Running,
    storage: Storage,
    session_id: String,
    _session: Messages,
    stream: Option<session_stream::Messages<AssignmentsMessage>>,
}

impl Worker {
    async fn new() -> Worker {
        let (running, storage) = (Running::with(&[("a", State::Ready)]).await, Storage::default());
        running.dispatcher.inner.config.plugins.set(storage.clone());
        let mut session = running.session("a").await.unwrap();
        let session_id = session.next().await.unwrap().session_id;
        let mut worker = Worker { running, storage, session_id, _session: session, stream: None };
        worker.reopen().await;
        worker
    }

    async fn reopen(&mut self) -> Vec<String> {
        let request = from("a", AssignmentsRequest { session_id: self.session_id.clone() });
        self.stream =
            Some(self.running.dispatcher.assignments(request).await.unwrap().into_inner());
        self.changes().await
    }

    /// The changes until none has come for 10 s.
    async fn changes(&mut self) -> Vec<String> {
        self.running.heartbeat("a", &self.session_id).await.unwrap();
        let (stream, mut lines) = (self.stream.as_mut().unwrap(), Vec::new());
        while let Ok(message) = tokio::time::timeout(seconds(10), stream.next()).await {
            self.running.heartbeat("a", &self.session_id).await.unwrap();
            lines.extend(message.unwrap().unwrap().changes.into_iter().map(line));
        }
        lines
    }

    async fn create(&mut self, object: impl Object) -> Vec<String> {
        self.running.store.update(|tx| tx.create(object)).await.unwrap();
        self.changes().await
    }

    async fn change<T: Object>(&mut self, id: &str, change: impl FnOnce(&mut T)) -> Vec<String> {
        let id = id.parse::<skep_proto::ids::Id>().unwrap().into();
        self.running.store.update(|tx| tx.modify(&id, change)).await.unwrap();
        self.changes().await
    }

    async fn report_unmounted(&mut self) -> Vec<String> {
        let updates =
            ["unknown", "data"].map(|id| VolumeStatusUpdate { id: id.into(), unpublished: true });
        let request = UpdateVolumeStatusRequest {
            session_id: self.session_id.clone(),
            updates: updates.into(),
        };
        self.running.dispatcher.update_volume_status(from("a", request)).await.unwrap();
        self.changes().await
    }
}

fn line(change: AssignmentChange) -> String {
    let action = change.action();
    match change.assignment.unwrap().item.unwrap() {
        Item::Task(task) => format!("{action:?} {}", task.id),
        Item::Secret(secret) => {
            format!(
                "{action:?} {}={}",
                secret.id,
                secret.spec.unwrap_or_default().data.escape_ascii()
            )
        }
        Item::Volume(volume) => format!("{action:?} {} {}", volume.id, volume.driver.unwrap().name),
        Item::Config(_) => unreachable!(),
    }
}

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

fn driver(name: &str) -> Option<Driver> {
    Some(Driver { name: name.into(), ..Default::default() })
}

fn secret(driver: Option<Driver>) -> Secret {
    let spec = Some(SecretSpec { annotations: named("key"), driver, ..Default::default() });
    Secret { id: "key".into(), spec, ..Default::default() }
}

fn with_secret(id: &str) -> Task {
    let secrets = vec![SecretReference { secret_id: "key".into(), ..Default::default() }; 2];
    let runtime = Some(Runtime::Container(ContainerSpec { secrets, ..Default::default() }));
    Task {
        spec: Some(TaskSpec { runtime, ..Default::default() }.into()),
        ..task(id, "a", TaskState::Assigned)
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_comes_before_its_task_and_its_secret_stays_until_it_is_unmounted() {
    let mut worker = Worker::new().await;
    worker.create(secret(None)).await;
    let secrets = vec![VolumeSecret { key: "token".into(), secret: "key".into() }];
    let spec = Some(VolumeSpec {
        annotations: named("data"),
        driver: driver("csi"),
        secrets,
        ..Default::default()
    });
    let publish_status = vec![VolumePublishStatus { node_id: "a".into(), ..Default::default() }];
    worker.create(Volume { id: "data".into(), spec, publish_status, ..Default::default() }).await;
    let volumes = vec![VolumeAttachment { id: "data".into(), ..Default::default() }];
    assert_eq!(
        worker.create(Task { volumes, ..task("db", "a", TaskState::Assigned) }).await,
        [""; 0]
    );

    let enter = |state| move |volume: &mut Volume| volume.publish_status[0].set_state(state);
    let changes = worker.change("data", enter(Publish::Published)).await;
    assert_eq!(changes, ["Update key=", "Update data csi:latest", "Update db"]);
    assert_eq!(worker.report_unmounted().await, [""; 0], "it was not asked to");
    assert_eq!(
        worker.change("data", enter(Publish::PendingNodeUnpublish)).await,
        ["Remove data csi:latest"]
    );
    assert_eq!(worker.reopen().await, ["Update key=", "Update db", "Remove data csi:latest"]);
    assert_eq!(worker.report_unmounted().await, ["Remove key="]);
}

#[tokio::test(start_paused = true)]
async fn a_driver_is_asked_once_for_each_task_and_not_for_a_running_one() {
    let mut worker = Worker::new().await;
    worker.create(secret(driver("vault"))).await;
    let first = ["Update key.one=value-of-one", "Update one"];
    assert_eq!(worker.create(with_secret("one")).await, first);
    assert_eq!(worker.reopen().await, first);
    let enter = |state| move |task: &mut Task| task.status.as_mut().unwrap().set_state(state);
    worker.change("one", enter(TaskState::Running)).await;
    assert_eq!(worker.reopen().await, ["Update one"]);
    assert_eq!(
        worker.create(with_secret("two")).await,
        ["Update key.two=value-of-two", "Update two"]
    );
    assert_eq!(worker.change("two", enter(TaskState::Failed)).await, ["Remove key.two="]);
    assert_eq!(worker.storage.state().count(GET_SECRET), 2);
}

#[tokio::test(start_paused = true)]
async fn a_driver_that_hangs_or_fails_holds_only_its_own_task() {
    let mut worker = Worker::new().await;
    worker.create(secret(driver("vault"))).await;
    worker.storage.state().hangs_at = Some(GET_SECRET);
    worker.storage.state().errors.insert(GET_SECRET, Status::unknown("it is sealed"));
    assert_eq!(worker.create(with_secret("one")).await, [""; 0]);
    assert_eq!(worker.create(task("plain", "a", TaskState::Assigned)).await, ["Update plain"]);
    assert_eq!(worker.reopen().await, ["Update plain"]);
    let status = worker.running.store.view().get_text::<Task>("one").unwrap().status.clone();
    assert_eq!(status.unwrap().err, "waiting for secret key: plugin vault: it is sealed");
    worker.storage.state().errors.clear();
    let changes = [worker.changes().await, worker.changes().await].concat();
    assert_eq!(changes, ["Update key.one=value-of-one", "Update one"]);
}
