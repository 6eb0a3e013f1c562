//! Changes that arrive while an earlier one is still underway in a slot.

use skep_proto::{
    ids::ServiceId,
    moves::Drain,
    swarmkit::{
        ServiceSpec, TaskState, UpdateConfig, node_spec::Availability, node_status::State,
        update_config::UpdateOrder, update_status::UpdateState,
    },
};

use super::world::{Image, World, job, replicated, seconds, set_image};

/// A service with one running task, and the ID of its node.
async fn one_task(order: UpdateOrder) -> (World, ServiceId, String) {
    let mut world = World::of(2).await;
    let update = UpdateConfig { parallelism: 1, order: order.into(), ..Default::default() };
    let service =
        world.add_service("db", ServiceSpec { update: Some(update), ..replicated(1) }).await;
    world.settle().await;
    let node = world.running(service)[0].node_id.clone();
    (world, service, node)
}

#[tokio::test]
async fn superseded_start_first_updates_leave_no_tasks() {
    let (mut world, db, _) = one_task(UpdateOrder::StartFirst).await;
    for image in ["v2", "v3", "v4"] {
        world.images.insert(image.into(), Image::NeverStarts);
        world.update(db, |spec| set_image(spec, image)).await;
        world.settle().await;
        assert_eq!((world.wanted(db).len(), &*world.running_images(db)), (2, "v1"));
    }
}

#[tokio::test]
async fn a_slot_that_is_filled_again_waits_for_its_last_task() {
    let (mut world, db, node) = one_task(UpdateOrder::StopFirst).await;
    world.hung.insert(node.parse().unwrap());
    for replicas in [0, 1] {
        world.update(db, |spec| spec.mode = replicated(replicas).mode).await;
        world.pass(seconds(10)).await;
    }
    assert_eq!(world.wanted(db)[0].desired_state(), TaskState::Ready);
    world.hung.clear();
    world.settle().await;
    assert_eq!(world.wanted(db)[0].desired_state(), TaskState::Running);
}

#[tokio::test]
async fn time_without_a_leader_does_not_count_for_the_stop_timeout() {
    let (mut world, db, node) = one_task(UpdateOrder::StopFirst).await;
    world.hung.insert(node.parse().unwrap());
    world.update(db, |spec| set_image(spec, "v2")).await;
    world.settle().await;
    world.change_leader();
    world.clock.advance(seconds(600));
    world.pass(seconds(50)).await;
    assert_eq!(world.wanted(db)[0].desired_state(), TaskState::Ready);
    world.pass(seconds(11)).await;
    assert_eq!(world.wanted(db)[0].desired_state(), TaskState::Running);
}

#[tokio::test]
async fn an_update_replaces_a_task_whose_move_is_given_up() {
    let (mut world, db, node) = one_task(UpdateOrder::StartFirst).await;
    world.images.extend(["v1", "v2"].map(|image| (image.into(), Image::NeverStarts)));
    world.empty(&node, Drain::default()).await;
    world.settle().await;
    world.update(db, |spec| set_image(spec, "v2")).await;
    world.settle().await;
    world.set_availability(&node, Availability::Active).await;
    world.settle().await;
    world.images.clear();
    world.pass(seconds(60)).await;
    assert_eq!(
        (world.update_state(db), &*world.running_images(db)),
        (UpdateState::Completed, "v2")
    );
    assert_eq!(world.running(db).len(), 1);
}

#[tokio::test]
async fn a_job_that_completes_on_a_lost_node_does_not_run_again() {
    let mut world = World::of(2).await;
    let migration = world.add_service("migration", job(1, 1)).await;
    world.settle().await;
    let first = world.running(migration)[0].clone();
    world.set_state(&first.node_id, State::Down).await;
    world.settle().await;
    assert_eq!(world.wanted(migration)[0].desired_state(), TaskState::Ready);
    world.end(&first.id, TaskState::Complete).await;
    world.pass(seconds(60)).await;
    assert_eq!((world.wanted(migration).len(), world.running(migration).len()), (0, 0));
}
