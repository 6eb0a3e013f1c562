//! Lost engines: killed as by a power failure, disconnected while their containers run, or removed.

use std::time::Duration;

use skep_proto::{
    lost_nodes::LOST_AFTER_LABEL,
    swarmkit::{RemoveNodeRequest, TaskState, node_status::State},
};

use super::{
    notes::{HELD_WORK, Notes},
    scene::{Scene, describe, running, state},
    spec::{Spec, global, replicated, replicated_job},
};
use crate::docker::support::{docker, node_of};

/// A short interval, so that a node is soon marked as down. Beside other tests, an engine that has
/// just started can be silent for over 3 s, and must not count as down for that.
const HEARTBEAT: Duration = Duration::from_secs(3);

/// The workload: a service with two tasks per engine, and a global one.
struct Services {
    web: String,
    agent: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tasks_of_a_lost_engine_move() {
    let Some(mut scene) = Scene::new(3).await else { return };
    let web = scene.create(&waiting_for_nodes(replicated("web", 6))).await;
    let agent = scene.create(&waiting_for_nodes(global("agent"))).await;
    assert_eq!(scene.wait_running(&web, 6).await, [2, 2, 2]);
    assert_eq!(scene.wait_running(&agent, 3).await, [1, 1, 1]);
    let services = Services { web, agent };
    an_engine_returns_before_its_tasks_move(&scene, &services).await;
    scene.update(&services.web, &replicated("web", 6)).await;
    scene.update(&services.agent, &global("agent")).await;
    killed_and_away(&scene, &services).await;
    an_engine_is_disconnected_when_the_leader_dies(&mut scene, &services).await;
    removed_for_good(&scene, &services).await;
    scene.remove_all(&[&services.web, &services.agent]).await;
    nothing_is_left(&scene).await;
}

/// An engine that refuses connections is down after 15 s, however long the heartbeat period is. On
/// a busy machine, its restart can take longer.
fn waiting_for_nodes(mut spec: Spec) -> Spec {
    let labels = &mut spec.0.annotations.get_or_insert_default().labels;
    labels.insert(LOST_AFTER_LABEL.into(), "10m".into());
    spec
}

async fn an_engine_returns_before_its_tasks_move(
    scene: &Scene,
    Services { web, agent }: &Services,
) {
    let engine = scene.engine(0);
    engine.kill().unwrap();
    // Returning nodes learn this at once, others with their next heartbeat.
    scene.set_heartbeat(HEARTBEAT).await;
    engine.start().unwrap();
    engine.wait_until_up().unwrap();
    scene
        .wait("its containers to be known to be dead", async |scene| {
            let all = [scene.tasks(web).await?, scene.tasks(agent).await?].concat();
            let failed = all.iter().filter(|task| state(task) == TaskState::Failed).count();
            if failed == 3 { Ok(()) } else { Err(describe(&all)) }
        })
        .await;
    assert_eq!(scene.wait_running(agent, 3).await, [1, 1, 1]);
    assert_eq!(scene.wait_running(web, 6).await, [2, 2, 2]);
}

/// Its tasks move to the other engines, and unfinished jobs start again. When it returns, only
/// global services come back.
async fn killed_and_away(scene: &Scene, Services { web, agent }: &Services) {
    let engine = scene.engine(0);
    let notes = Notes::new();
    let job = scene.create(&notes.kept_by(replicated_job("reports", 3, 3), HELD_WORK)).await;
    scene.wait_until("the work to begin", || notes.began() == 3).await;
    engine.kill().unwrap();
    scene.wait_state(engine, State::Down).await;
    notes.release();
    assert_eq!(scene.wait_running(web, 6).await, [0, 3, 3], "they are not moved");
    assert_eq!(scene.wait_running(agent, 2).await, [0, 1, 1]);
    scene.wait_complete(&job, 3).await;
    assert_eq!((notes.began(), notes.ended()), (4, 3), "what it did not end is done elsewhere");

    engine.start().unwrap();
    engine.wait_until_up().unwrap();
    scene.wait_state(engine, State::Ready).await;
    assert_eq!(scene.wait_running(agent, 3).await, [1, 1, 1]);
    assert_eq!(scene.wait_running(web, 6).await, [0, 3, 3]);
    scene.remove(&job).await;
}

/// Its containers keep running, so there are temporarily too many. Containers elsewhere are not
/// affected.
async fn an_engine_is_disconnected_when_the_leader_dies(
    scene: &mut Scene,
    Services { web, agent }: &Services,
) {
    let elsewhere = scene.containers(scene.engine(2), web).unwrap();
    scene.engine(1).freeze();
    let killed = scene.kill_leader().await;
    let engine = scene.engine(1);
    scene.wait_state(engine, State::Down).await;
    assert_eq!(scene.wait_running(web, 6).await, [3, 0, 3], "they are not moved");
    assert_eq!(scene.wait_running(agent, 2).await, [1, 0, 1]);
    engine.thaw();
    scene.wait_state(engine, State::Ready).await;
    assert_eq!(scene.wait_running(web, 6).await, [3, 0, 3], "the old ones are not stopped");
    assert_eq!(scene.wait_running(agent, 3).await, [1, 1, 1]);
    assert_eq!(scene.containers(scene.engine(2), web).unwrap(), elsewhere, "they were replaced");
    scene.restart_manager(killed).await;
}

/// No manager may contact it any more: its containers run until it learns that it was removed.
async fn removed_for_good(scene: &Scene, Services { web, agent }: &Services) {
    let engine = scene.engine(2);
    let node_id = node_of(scene.manager(), engine).await.unwrap().id;
    let request = RemoveNodeRequest { node_id, force: true };
    scene.manager().control_client().remove_node(request).await.unwrap();
    scene
        .wait("its tasks to move", async |scene| {
            let tasks = scene.tasks(web).await?;
            if running(&tasks).count() == 6 { Ok(()) } else { Err(describe(&tasks)) }
        })
        .await;
    scene.wait_containers(web, &[3, 3, 3]).await;
    docker(engine, &["swarm", "leave", "--force"]).unwrap();
    scene.swarm.join(engine, scene.manager()).await;
    assert_eq!(scene.wait_running(agent, 3).await, [1, 1, 1]);
    assert_eq!(scene.wait_running(web, 6).await, [3, 3, 0]);
}

async fn nothing_is_left(scene: &Scene) {
    scene
        .wait("no container to be left, running or not", async |scene| {
            for engine in scene.engines() {
                let left = docker(engine, &["ps", "--all"]).unwrap();
                if left.lines().count() > 1 {
                    return Err(left);
                }
            }
            Ok(())
        })
        .await;
}
