//! A task is made from one spec, whose labels decide which Docker socket it gets.

use skep_objects::{
    labels::{API_ROLE, CANARY},
    service::api_role::is_limited,
};
use skep_proto::{
    ids::ServiceId,
    moves::Drain,
    pairing::mounts_docker_socket,
    swarmkit::{
        GlobalService, Mount, ServiceSpec, Task, TaskState, mount, service_spec::Mode,
        task_spec::Runtime,
    },
};

use super::world::{World, image, replicated, seconds, set_image, set_label, with_mode};

fn mounts(spec: &mut ServiceSpec) -> &mut Vec<Mount> {
    match &mut spec.task.as_mut().unwrap().runtime {
        Some(Runtime::Container(container)) => &mut container.mounts,
        _ => panic!("the spec has no container"),
    }
}

/// Creates a service that mounts the socket with the role `discovery`.
async fn proxy(mut spec: ServiceSpec) -> (World, ServiceId) {
    let mut world = World::of(3).await;
    mounts(&mut spec).push(Mount {
        r#type: mount::Type::Bind.into(),
        source: "/var/run/docker.sock".into(),
        ..Default::default()
    });
    set_label(&mut spec, API_ROLE, "discovery");
    let id = world.add_service("proxy", spec).await;
    world.settle().await;
    (world, id)
}

/// Starts a canary of a spec that has neither the mount nor the role.
async fn start_canary(world: &mut World, id: ServiceId) {
    let change = |spec: &mut ServiceSpec| {
        mounts(spec).clear();
        spec.annotations.as_mut().unwrap().labels.remove(API_ROLE);
        set_label(spec, CANARY, "1");
        set_image(spec, "v2");
    };
    world.update_with_canary(id, change).await;
    world.pass(seconds(30)).await;
}

/// Counts the running tasks whose socket has all rights.
fn unlimited(world: &World, id: ServiceId) -> usize {
    let is_unlimited = |task: &Task| {
        task.spec.as_deref().is_some_and(mounts_docker_socket)
            && !is_limited(task.service_annotations.as_ref())
    };
    world.running(id).iter().filter(|task| is_unlimited(task)).count()
}

fn stable_task(world: &World, id: ServiceId) -> Task {
    Task::clone(world.running(id).iter().find(|task| image(task) == "v1").unwrap())
}

#[tokio::test]
async fn a_stable_task_keeps_its_role_through_scaling_restarts_and_moves() {
    let (mut world, id) = proxy(replicated(2)).await;
    start_canary(&mut world, id).await;
    world.update_with_canary(id, |spec| spec.mode = replicated(3).mode).await;
    world.pass(seconds(30)).await;
    assert_eq!((world.running(id).len(), unlimited(&world, id)), (3, 0), "scaled");

    world.end(&stable_task(&world, id).id, TaskState::Failed).await;
    world.pass(seconds(30)).await;
    assert_eq!((world.running(id).len(), unlimited(&world, id)), (3, 0), "restarted");

    // Tasks move only while the step holds, which the supervisor records.
    let mut canary = crate::canary::CanaryUpdate::of(&world.store.view(), &world.service(id));
    let record = &mut canary.as_mut().unwrap().as_mut().unwrap().record;
    record.is_holding = true;
    world.write_records(|tx| skep_records::save(tx, record)).await;
    let node = stable_task(&world, id).node_id;
    world.empty(&node, Drain::default()).await;
    world.pass(seconds(60)).await;
    assert!(!world.nodes(id).contains(&node));
    assert_eq!((world.running(id).len(), unlimited(&world, id)), (3, 0), "moved");
}

#[tokio::test]
async fn a_stable_task_of_a_global_service_has_its_role_on_a_new_node() {
    let (mut world, id) = proxy(with_mode(Mode::Global(GlobalService {}))).await;
    start_canary(&mut world, id).await;
    world.add_node("n4").await;
    world.pass(seconds(30)).await;
    assert_eq!((world.running(id).len(), unlimited(&world, id)), (4, 0));
}

#[tokio::test]
async fn a_stored_task_with_the_labels_of_another_spec_is_replaced() {
    for is_aborted in [false, true] {
        let (mut world, id) = proxy(replicated(3)).await;
        start_canary(&mut world, id).await;
        let mut mixed = stable_task(&world, id);
        mixed.service_annotations = world.service(id).spec.clone().unwrap().annotations;
        world.write(|tx| tx.update(mixed).map(drop)).await;
        assert_eq!(unlimited(&world, id), 1);
        if is_aborted {
            world.abort(id).await;
        }
        world.change_leader();
        world.pass(seconds(60)).await;
        assert_eq!((world.running(id).len(), unlimited(&world, id)), (3, 0), "{is_aborted}");
    }
}

#[tokio::test]
async fn an_update_of_the_role_alone_replaces_the_tasks() {
    let (mut world, id) = proxy(replicated(2)).await;
    world.update(id, |spec| spec.annotations.as_mut().unwrap().labels.clear()).await;
    world.pass(seconds(30)).await;
    assert_eq!(unlimited(&world, id), 2);
    world.update(id, |spec| set_label(spec, API_ROLE, "discovery")).await;
    world.pass(seconds(30)).await;
    assert_eq!((world.running(id).len(), unlimited(&world, id)), (2, 0));
}
