//! Replicated services: distribution, replacement, scaling, and draining a node.

use std::time::Duration;

use skep_proto::{
    skep::{DrainRequest, ListMovesRequest, RebalanceRequest, moves_client::MovesClient},
    swarmkit::{
        Annotations, CreateSecretRequest, FileTarget, RestartPolicy, SecretReference, SecretSpec,
        TaskState, node_spec::Availability, restart_policy::RestartCondition, secret_reference,
    },
};

use super::{
    scene::{Scene, running, state},
    spec::replicated,
};
use crate::docker::support::{docker, node_of};

const PASSWORD: &str = "correct horse";
/// Longer than any timeout of the tests.
const LONG: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_spread_replaced_scaled_and_removed() {
    let Some(scene) = Scene::new(3).await else { return };
    let spec = replicated("sleepers", 6).secret(secret(&scene).await);
    let service = scene.create(&spec).await;
    assert_eq!(scene.wait_running(&service, 6).await, [2, 2, 2], "they are not spread");
    only_this_service_has_the_secret(&scene, &service);
    a_dead_container_is_replaced(&scene, &service, 6).await;

    let spec = spec.replicas(9);
    scene.update(&service, &spec).await;
    assert_eq!(scene.wait_running(&service, 9).await, [3, 3, 3], "they are not spread");
    let spec = spec.replicas(4);
    scene.update(&service, &spec).await;
    let on_each = scene.wait_running(&service, 4).await;
    assert!(on_each.iter().all(|count| (1..=2).contains(count)), "{on_each:?}");
    draining_moves_the_tasks(&scene, &service, &spec.clone().replicas(6)).await;
    // A paused node keeps its tasks.
    scene.set_availability(scene.engine(0), Availability::Pause).await;
    scene.update(&service, &spec.replicas(10)).await;
    assert_eq!(scene.wait_running(&service, 10).await, [2, 4, 4]);
    scene.remove(&service).await;
    scene.set_availability(scene.engine(0), Availability::Active).await;
    services_are_spread_again_and_leave_a_node(&scene).await;
}

/// Six services are on one engine, because the others were away.
async fn services_are_spread_again_and_leave_a_node(scene: &Scene) {
    for away in [1, 2] {
        scene.set_availability(scene.engine(away), Availability::Drain).await;
    }
    let mut services = Vec::new();
    for name in ["one", "two", "three", "four", "five", "six"] {
        services.push(scene.create(&replicated(name, 1)).await);
    }
    assert_eq!(running_on_each(scene, &services).await, [6, 0, 0]);
    for back in [1, 2] {
        scene.set_availability(scene.engine(back), Availability::Active).await;
    }
    let mut moves = MovesClient::new(scene.manager().channel());
    let planned = moves.rebalance(RebalanceRequest::default()).await.unwrap().into_inner();
    assert_eq!(planned.moves_total, 4);
    wait_moved(scene).await;
    assert_eq!(running_on_each(scene, &services).await, [2, 2, 2]);

    let node_ids = vec![node_of(scene.manager(), scene.engine(0)).await.unwrap().id];
    moves.drain(DrainRequest { node_ids, ..Default::default() }).await.unwrap();
    wait_moved(scene).await;
    assert_eq!(running_on_each(scene, &services).await, [0, 3, 3]);
    let services: Vec<&str> = services.iter().map(String::as_str).collect();
    scene.remove_all(&services).await;
}

async fn wait_moved(scene: &Scene) {
    scene
        .wait("the tasks to have moved", async |scene| {
            let listed = MovesClient::new(scene.manager().channel())
                .list_moves(ListMovesRequest::default())
                .await
                .map_err(|status| status.to_string())?
                .into_inner();
            match (listed.moves_total, listed.nodes.len()) {
                (0, 0) => Ok(()),
                _ => Err(format!("{:?} {:?}", listed.moves, listed.nodes)),
            }
        })
        .await;
}

/// How many of the services, with a task each, run on each engine.
async fn running_on_each(scene: &Scene, services: &[String]) -> Vec<usize> {
    let mut total = vec![0; 3];
    for service in services {
        let on_each = scene.wait_running(service, 1).await;
        total.iter_mut().zip(on_each).for_each(|(total, more)| *total += more);
    }
    total
}

fn only_this_service_has_the_secret(scene: &Scene, service: &str) {
    let engine = scene.engine(0);
    let container = scene.containers(engine, service).unwrap().remove(0);
    let read = docker(engine, &["exec", &container, "cat", "/run/secrets/password"]).unwrap();
    assert_eq!(read, PASSWORD);
    let listed =
        docker(engine, &["exec", &container, "ls", "-l", "/run/secrets/password"]).unwrap();
    assert!(listed.starts_with("-r--------"), "{listed}");
}

async fn a_dead_container_is_replaced(scene: &Scene, service: &str, count: usize) {
    let engine = scene.engine(0);
    let container = scene.containers(engine, service).unwrap().remove(0);
    docker(engine, &["kill", &container]).unwrap();
    scene
        .wait("the container to be replaced", async |scene| {
            let all = scene.tasks(service).await?;
            let failed = all.iter().filter(|task| state(task) == TaskState::Failed).count();
            let running = running(&all).count();
            let now = scene.containers(engine, service)?;
            if failed == 1 && running == count && !now.contains(&container) {
                Ok(())
            } else {
                Err(format!("{failed} failed, {running} running; {now:?}"))
            }
        })
        .await;
}

/// Its tasks move to the other nodes. When it is back, no running task moves, but new ones use it.
async fn draining_moves_the_tasks(scene: &Scene, service: &str, more: &super::spec::Spec) {
    let count = 4;
    // The restart delay applies to failed tasks, not to moved ones.
    let delay = Some(LONG.try_into().unwrap());
    let condition = RestartCondition::Any.into();
    let policy = RestartPolicy { condition, delay, ..Default::default() };
    let patient = scene.create(&replicated("patient", 3).restarts(policy)).await;
    scene.wait_running(&patient, 3).await;
    scene.set_availability(scene.engine(0), Availability::Drain).await;
    // As many tasks run before they move.
    scene.wait_containers(service, &[0, 2, 2]).await;
    assert_eq!(scene.wait_running(service, count).await, [0, 2, 2], "they are not moved");
    assert_eq!(scene.wait_running(&patient, 3).await.iter().sum::<usize>(), 3, "they are delayed");
    scene.remove(&patient).await;
    let before = ids(scene, service).await;
    scene.set_availability(scene.engine(0), Availability::Active).await;
    scene.update(service, more).await;
    assert_eq!(scene.wait_running(service, 6).await, [2, 2, 2], "what is new goes elsewhere");
    let after = ids(scene, service).await;
    assert!(before.iter().all(|id| after.contains(id)), "{before:?} {after:?}");
}

async fn ids(scene: &Scene, service: &str) -> Vec<String> {
    let tasks = scene.tasks(service).await.unwrap();
    running(&tasks).map(|task| task.id.clone()).collect()
}

async fn secret(scene: &Scene) -> SecretReference {
    let name = "password".to_owned();
    let secret = SecretSpec {
        annotations: Some(Annotations { name: name.clone(), ..Default::default() }),
        data: PASSWORD.as_bytes().to_vec().into(),
        ..Default::default()
    };
    let request = CreateSecretRequest { spec: Some(secret) };
    let created = scene.manager().control_client().create_secret(request).await.unwrap();
    let (uid, gid) = ("0".to_owned(), "0".to_owned());
    let target = FileTarget { name: name.clone(), uid, gid, mode: 0o400 };
    SecretReference {
        secret_id: created.into_inner().secret.unwrap().id,
        secret_name: name,
        target: Some(secret_reference::Target::File(target)),
    }
}
