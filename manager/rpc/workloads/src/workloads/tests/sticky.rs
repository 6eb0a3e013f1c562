//! Sticky slots.

use node_spec::Availability;
use node_status::State;
use skep_proto::skep::{ReleaseSlotsRequest, workloads_server::Workloads as _};
use tonic::Request;

use super::*;

const STICKY: &[&str] = &["skep.sticky=true"];

/// `SLOT:NODE` of the running tasks.
fn places(world: &World) -> String {
    world
        .running("db")
        .iter()
        .map(|task| format!("{}:{}", task.slot, task.node_id))
        .collect::<Vec<_>>()
        .join(" ")
}

/// A database on node1, which the scheduler would now avoid.
pub async fn crowded(db: Wanted) -> World {
    let world = World::new().await;
    world.set_availability("node2", Availability::Pause).await;
    world.create("db", db).await;
    world.create("load", labelled("load", "load", 4, &[]).constraint("node.id==node1")).await;
    world.set_availability("node2", Availability::Active).await;
    world
}

pub async fn release(world: &World, slot: Option<u64>, to: &str) -> Result<usize, String> {
    let request = ReleaseSlotsRequest { service_name: "DB".into(), slot, to_node_id: to.into() };
    let released = world.workloads().release_slots(Request::new(request)).await;
    pass(10).await;
    released
        .map(|reply| reply.into_inner().slots.len())
        .map_err(|status| status.message().to_owned())
}

#[tokio::test(start_paused = true)]
async fn without_the_label_a_slot_leaves_its_data() {
    let world = crowded(labelled("db", "db:1", 1, &[])).await;
    world.hotfix("db", "db:2").await;
    assert_eq!(places(&world), "1:node2");
}

#[tokio::test(start_paused = true)]
async fn a_slot_returns_through_crashes_updates_scaling_and_removal_without_any_history() {
    let mut world = crowded(labelled("db", "db:1", 1, STICKY)).await;
    world.end(&world.running("db")[0], TaskState::Failed).await;
    pass(10).await;
    assert_eq!(places(&world), "1:node1");
    world.hotfix("db", "db:2").await;
    assert_eq!(places(&world), "1:node1");
    world.change("db", |spec| scale(spec, 0)).await;
    assert_eq!(world.tasks("db"), []);
    world.restart_loops();
    world.change("db", |spec| scale(spec, 1)).await;
    assert_eq!(places(&world), "1:node1");
    world.remove("db").await;
    pass(10).await;
    world.create("again", labelled("db", "db:2", 1, STICKY)).await;
    assert_eq!(places(&world), "1:node1");
}

#[tokio::test(start_paused = true)]
async fn turning_it_on_restarts_nothing_and_a_rollback_does_not_turn_it_off() {
    let rolls_back = UpdateConfig {
        failure_action: update_config::FailureAction::Rollback.into(),
        ..Default::default()
    };
    let world =
        crowded(labelled("db", "db:1", 1, &[]).with(|spec| spec.update = Some(rolls_back))).await;
    world
        .change("db", |spec| {
            label(spec, STICKY[0]);
            set_image(spec, world::CRASHES);
        })
        .await;
    assert_eq!((places(&world), world.running_images("db")), ("1:node1".into(), "db:1".into()));

    let volume =
        Mount { r#type: mount::Type::Volume.into(), source: "data".into(), ..Default::default() };
    let world = crowded(
        labelled("db", "db:1", 1, &["skep.sticky=false"])
            .with_task(|task| container(task).unwrap().mounts.push(volume)),
    )
    .await;
    // Without its labels, the service is like one from a takeover.
    world.change("db", |spec| spec.annotations.as_mut().unwrap().labels.clear()).await;
    assert!(world.explained("db").contains("set the label skep.sticky=true"));
    world.set_cluster_label("skep.sticky-default", "true").await;
    pass(10).await;
    assert_eq!(world.starts("db"), 1);
    world.change("db", |spec| scale(spec, 0)).await;
    world.change("db", |spec| scale(spec, 1)).await;
    assert_eq!(places(&world), "1:node1");
}

#[tokio::test(start_paused = true)]
async fn it_shrinks_from_the_highest_slot_and_is_not_rebalanced() {
    let world = crowded(labelled("db", "db:1", 2, STICKY)).await;
    world.change("db", |spec| scale(spec, 3)).await;
    assert_eq!(places(&world), "1:node1 2:node1 3:node2");
    world.change("db", |spec| scale(spec, 2)).await;
    assert_eq!(places(&world), "1:node1 2:node1");
    assert_eq!(
        skep_orchestrator::rebalance(
            &world.store.view(),
            &["db".parse().unwrap()],
            world.clock.now()
        ),
        []
    );
}

#[tokio::test(start_paused = true)]
async fn a_drained_slot_waits_and_says_why_until_it_is_released() {
    let world = crowded(labelled("db", "db:1", 1, STICKY)).await;
    world.remove("load").await;
    assert!(release(&world, None, "").await.unwrap_err().contains("is running on node1"));
    world.empty("node1").await;
    pass(100).await;
    assert_eq!(places(&world), "");
    let explained = world.explained("db");
    assert!(
        explained.contains("waiting for node node1, which has its data")
            && explained.contains("skep service release db.1"),
        "{explained}"
    );
    assert_eq!(release(&world, None, "").await, Ok(1));
    assert_eq!(places(&world), "1:node2");
    world.set_availability("node1", Availability::Active).await;
    world.hotfix("db", "db:2").await;
    assert_eq!(places(&world), "1:node2");
}

#[tokio::test(start_paused = true)]
async fn a_slot_of_a_removed_node_can_be_moved_to_its_successor() {
    let world = crowded(labelled("db", "db:1", 1, STICKY)).await;
    world.set_node_state("node1", State::Down).await;
    pass(10).await;
    world.store.update(|tx| tx.remove::<Node>(&"node1".parse().unwrap())).await.unwrap();
    world
        .change_node("node2", |node| {
            node.description.get_or_insert_default().hostname = "node1".into()
        })
        .await;
    pass(10).await;
    assert!(world.explained("db").contains("release db.1 --to node2"), "{}", world.explained("db"));
    assert_eq!(release(&world, Some(1), "node2").await, Ok(1));
    assert_eq!(places(&world), "1:node2");
}

#[tokio::test(start_paused = true)]
async fn a_new_task_never_starts_beside_an_earlier_one_on_its_volume() {
    let may_start = |world: &World| {
        world
            .tasks("db")
            .iter()
            .any(|task| is_alive(task) && task.desired_state() == TaskState::Running)
    };
    let world = crowded(labelled("db", "db:1", 1, STICKY)).await;
    world.set_node_state("node1", State::Down).await;
    pass(100).await;
    assert!(!may_start(&world));
    world.hotfix("db", "db:2").await;
    assert!(!may_start(&world));
    world.remove("db").await;
    world.create("again", labelled("db", "db:3", 1, STICKY)).await;
    assert!(!may_start(&world));
    world.set_node_state("node1", State::Ready).await;
    pass(10).await;
    assert_eq!((places(&world), world.running_images("db")), ("1:node1".into(), "db:3".into()));
}

#[tokio::test(start_paused = true)]
async fn the_operator_can_name_the_first_node_and_turn_it_off() {
    let world = crowded(labelled("db", "db:1", 0, STICKY)).await;
    assert_eq!(release(&world, Some(1), "node1").await, Ok(1));
    world.change("db", |spec| scale(spec, 1)).await;
    assert_eq!(places(&world), "1:node1");
    world.set_availability("node1", Availability::Drain).await;
    pass(10).await;
    world.change("db", |spec| label(spec, "skep.sticky=false")).await;
    assert_eq!(places(&world), "1:node2");
}
