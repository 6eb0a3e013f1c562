//! Moves and jobs that stop tasks, with nodes that have no data.

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_proto::skep::{
    MoveVolumesRequest, NodeReport, VolumeCommand, VolumeFacts, VolumeOperation,
    volume_command::Action, volume_operation::Phase,
};
use skep_volumes::{Data, Nodes, VolumeError, Volumes};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::*;

#[derive(Default)]
struct FakeNodes {
    /// This command fails with this status, or never ends.
    fault: Mutex<Option<(Action, Option<Status>)>>,
}

#[async_trait::async_trait]
impl Nodes for FakeNodes {
    async fn call(&self, _: &str, command: VolumeCommand, _: Data) -> Result<Data, Status> {
        pass(1).await;
        if let Some((_, status)) =
            self.fault.lock().clone().filter(|(action, _)| *action == command.action())
        {
            return status.map_or(Ok(stream::pending().boxed()), Err);
        }
        let facts = VolumeFacts { exists: true, ..Default::default() };
        Ok(stream::iter([Ok(facts.encode_to_vec().into())]).boxed())
    }
}

/// A database on node1. By default it is neither sticky nor restarted by its policy.
struct Scene {
    world: World,
    nodes: Arc<FakeNodes>,
    volumes: Volumes,
    leader: Option<AbortOnDropHandle<()>>,
}

impl Scene {
    async fn new() -> Scene {
        Scene::of(without_restarts(user("db", 1, &[]))).await
    }

    async fn of(database: Wanted) -> Scene {
        let (world, nodes) = (crowded(database).await, Arc::<FakeNodes>::default());
        let reports = world.reports.clone();
        let volumes =
            Volumes { store: world.store.clone(), reports: reports.clone(), nodes: nodes.clone() };
        tokio::spawn(async move {
            loop {
                for node in ["node1", "node2"] {
                    reports.put(
                        node.into(),
                        NodeReport { volumes: Some(Default::default()), ..Default::default() },
                    );
                }
                pass(5).await;
            }
        });
        let mut scene = Scene { world, nodes, volumes, leader: None };
        scene.change_leader();
        pass(1).await;
        scene
    }

    fn change_leader(&mut self) {
        self.world.restart_loops();
        self.leader = Some(AbortOnDropHandle::new(tokio::spawn(
            self.volumes.clone().run(StdRng::seed_from_u64(0)),
        )));
    }

    async fn start_move(&self) -> Result<(), VolumeError> {
        let max_downtime = Duration::from_secs(30).try_into().ok();
        let request =
            MoveVolumesRequest { names: vec!["data".into()], max_downtime, ..Default::default() };
        self.volumes.start_moves(&request).await.map(drop)
    }

    async fn until(&self, phase: Phase) -> VolumeOperation {
        for _ in 0..20_000 {
            let last = skep_resources::volumes::operations(&self.world.store.view()).pop();
            if let Some(operation) = last.filter(|operation| operation.phase() >= phase) {
                return operation;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{phase:?} was not reached");
    }

    /// Checks the end of the operation, and where the database runs afterwards.
    async fn assert_end(&self, phase: Phase, message: &str, node: &str) {
        let operation = self.until(Phase::Done).await;
        assert!(operation.phase() == phase && operation.message.contains(message), "{operation:?}");
        pass(10).await;
        assert_eq!(self.world.nodes_of("db"), node, "{operation:?}");
        assert!(self.world.pins().iter().all(|pin| pin.lock.is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_survives_a_change_of_leader_in_each_phase() {
    for phase in
        [Phase::Preparing, Phase::Copying, Phase::Stopping, Phase::Stopped, Phase::Starting]
    {
        let mut scene = Scene::new().await;
        scene.start_move().await.unwrap();
        assert_eq!(scene.until(phase).await.phase(), phase);
        scene.change_leader();
        scene.assert_end(Phase::Done, "", "node2").await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_failure_leaves_the_task_where_it_was() {
    for (action, status, message, starts) in [
        (Action::PullImage, Some(Status::failed_precondition("no image")), "no image", 1),
        (Action::Begin, Some(Status::unavailable("away")), "node node2: away", 1),
        (Action::Receive, Some(Status::resource_exhausted("full")), "full", 1),
        (Action::SendLast, None, "allowed downtime of 30s", 2),
        (Action::Commit, Some(Status::unavailable("away")), "stay on node1", 4),
    ] {
        let scene = Scene::new().await;
        *scene.nodes.fault.lock() = Some((action, status));
        scene.start_move().await.unwrap();
        scene.assert_end(Phase::Failed, message, "node1").await;
        assert_eq!(scene.world.starts("db"), starts, "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_move_starts_the_task_again() {
    let scene = Scene::new().await;
    scene.start_move().await.unwrap();
    scene.until(Phase::Stopped).await;
    scene.world.assert_explained("db", "locked for a move to node2");
    assert!(scene.start_move().await.unwrap_err().to_string().contains("is busy"));
    scene.world.store.update(|tx| skep_volumes::cancel(tx, "data")).await.unwrap();
    scene.assert_end(Phase::Cancelled, "stay on node1", "node1").await;
}

#[tokio::test(start_paused = true)]
async fn a_move_is_undone_only_if_nothing_has_run_on_the_target() {
    for (end, message, node) in [
        (TaskState::Rejected, "stay on node1", "node1"),
        (TaskState::Failed, "is on node2 now", ""),
    ] {
        let scene = Scene::new().await;
        scene.start_move().await.unwrap();
        scene.until(Phase::Starting).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
        let new = scene.world.tasks("db").into_iter().find(|task| task.node_id == "node2").unwrap();
        scene.world.end(&new, end).await;
        scene.assert_end(Phase::Failed, message, node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_is_refused_if_a_task_could_not_follow() {
    let scene = Scene::new().await;
    let on_node1 = || user("app", 1, &[]).constraint("node.id==node1");
    for (app, reason) in [
        (on_node1(), "app cannot run on node2"),
        (with_volume(on_node1(), "other"), "name them all: data other"),
        (on_node1().with(|spec| spec.mode = Some(Mode::Global(GlobalService {}))), "app is global"),
    ] {
        scene.world.create("app", app).await;
        let error = scene.start_move().await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        scene.world.remove("app").await;
        pass(10).await;
    }
    scene.world.hotfix("db", world::MISSING).await;
    assert!(
        scene.start_move().await.unwrap_err().to_string().contains("an update of db has not ended")
    );
    assert_eq!((scene.world.starts("db"), scene.world.pins()), (1, vec![]));
}

#[tokio::test(start_paused = true)]
async fn the_service_starts_again_after_each_end_of_a_job() {
    const STOPS: &[&str] = &["skep.stop-volume-users=60s"];
    for image in [world::EXITS, world::CRASHES, world::MISSING] {
        let scene = Scene::new().await;
        scene.world.create("job", job(image, STOPS)).await;
        scene.assert_end(Phase::Done, "", "node1").await;
        assert_eq!(scene.world.starts("db"), 2);
    }
    for is_removed in [false, true] {
        let mut scene = Scene::new().await;
        scene.world.create("job", job("endless", STOPS)).await;
        assert_eq!([scene.world.nodes_of("job"), scene.world.nodes_of("db")], ["node1", ""]);
        scene.change_leader();
        if is_removed {
            scene.world.remove("job").await;
            scene.assert_end(Phase::Done, "", "node1").await;
        } else {
            scene.assert_end(Phase::Failed, "allowed downtime", "node1").await;
            assert!(scene.world.tasks("job").iter().all(|task| !is_alive(task)));
        }
        assert_eq!(scene.world.starts("db"), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn an_undone_move_leaves_a_sticky_service_with_one_pin() {
    for delay in 10..30 {
        let scene = Scene::of(user("db", 1, STICKY)).await;
        let world = &scene.world;
        scene.start_move().await.unwrap();
        scene.until(Phase::Starting).await;
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let new = world.tasks("db").into_iter().find(|task| task.node_id == "node2").unwrap();
        world.end(&new, TaskState::Rejected).await;
        scene.assert_end(Phase::Failed, "stay on node1", "node1").await;
        assert_eq!(world.pins().len(), 1);

        // A replacement that was made for the target, and is assigned after the undo.
        let (view, waiting) =
            (world.store.view(), Task { node_id: String::new(), ..Task::clone(&new) });
        let service = skep_objects::containers::service(&view, "db").unwrap();
        assert_eq!(
            skep_scheduler::data::node_for(&view, service, &waiting),
            Ok("node1".parse().ok())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_further_replica_does_not_start_on_an_old_copy() {
    let mut scene = Scene::of(user("db", 1, STICKY)).await;
    scene.start_move().await.unwrap();
    scene.assert_end(Phase::Done, "", "node2").await;
    // The nodes report no volumes, so the leader would forget the copy.
    scene.leader = None;
    let copy =
        skep_proto::skep::VolumeCopy { name: "data".into(), node_id: "node1".into(), is_old: true };
    scene.world.store.update(|tx| skep_resources::volumes::record_copy(tx, &copy)).await.unwrap();
    scene.world.change("db", |spec| scale(spec, 2)).await;
    scene.world.assert_explained("db", "of which node1 has an old copy");
    scene.change_leader();
    pass(120).await;
    assert_eq!(scene.world.nodes_of("db"), "node2 node1");
}
