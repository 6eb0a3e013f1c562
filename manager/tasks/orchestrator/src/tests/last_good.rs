//! Bad revisions that are left alone, and reboots during good ones.

use skep_objects::{
    labels,
    task::{has_ended, slot_failures::keeps_failing},
};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{
        GlobalService, PortConfig, ServiceSpec, Task, TaskState,
        node_spec::Availability,
        node_status::State,
        port_config::PublishMode,
        restart_policy::RestartCondition,
        service_spec::Mode,
        update_config::{FailureAction, UpdateOrder},
        update_status::UpdateState,
    },
};

use super::world::{
    Image, World, image, replicated, seconds, set_image, set_label, wire_seconds, with_mode,
};

const NODES: [&str; 2] = ["n1", "n2"];

fn global() -> ServiceSpec {
    with_mode(Mode::Global(GlobalService {}))
}

/// A service that has run for a while on two nodes.
async fn serving(spec: ServiceSpec, bad: Image) -> (World, ServiceId) {
    let mut world = World::of(2).await;
    world.images.extend([("bad".into(), bad), ("worse".into(), bad)]);
    let id = world.add_service("web", spec).await;
    world.pass(seconds(60)).await;
    (world, id)
}

async fn lose_all_nodes_for_a_while(world: &mut World) {
    for state in [State::Down, State::Ready] {
        for node in NODES {
            world.set_state(node, state).await;
        }
        world.pass(seconds(30)).await;
    }
}

#[tokio::test]
async fn after_bad_revisions_and_outages_each_slot_runs_the_last_good_one() {
    use {FailureAction::*, Image::*, UpdateOrder::*};
    let crashes = Ends(seconds(1), TaskState::Failed);
    let cases = [
        (Rejected, Pause),
        (Unhealthy, Pause),
        (crashes, Pause),
        (FindsNoNode, Pause),
        (Rejected, Continue),
    ];
    for (bad, action) in cases {
        for (order, history) in [(StopFirst, 5), (StartFirst, 5), (StopFirst, 0), (StartFirst, 0)] {
            for mut spec in [replicated(2), global()] {
                let case = format!("{bad:?} {action:?} {order:?} {history} {:?}", spec.mode);
                let update = spec.update.get_or_insert_default();
                (update.order, update.failure_action) = (order.into(), action.into());
                let (mut world, id) = serving(spec, bad).await;
                world.history_limit(history).await;
                let check = |world: &World, when: &str| {
                    let found = (world.running(id).len(), world.running_images(id));
                    assert_eq!(found, (2, "v1".into()), "{case}, {when}");
                };
                for image in ["bad", "worse"] {
                    world.update_with_canary(id, |spec| set_image(spec, image)).await;
                    world.pass(seconds(60)).await;
                    check(&world, image);
                }
                world.reboot().await;
                world.change_leader();
                world.pass(seconds(60)).await;
                check(&world, "after a reboot");
                lose_all_nodes_for_a_while(&mut world).await;
                check(&world, "after the nodes were down");

                world.update_with_canary(id, |spec| set_image(spec, "v2")).await;
                world.pass(seconds(60)).await;
                assert_eq!(world.running_images(id), "v2", "{case}");
                assert!(history > 0 || world.tasks(id).len() == 2, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn a_label_keeps_the_new_spec_in_a_slot_where_it_has_failed() {
    let mut spec = replicated(1);
    set_label(&mut spec, labels::RESTORE_LAST_GOOD, "false");
    let (mut world, id) = serving(spec, Image::Unhealthy).await;
    world.update(id, |spec| set_image(spec, "bad")).await;
    world.pass(seconds(60)).await;
    assert_eq!((world.update_state(id), world.running(id).len()), (UpdateState::Paused, 0));
}

#[tokio::test]
async fn a_reboot_does_not_fail_an_update_and_the_next_task_is_monitored() {
    let crashes = Image::Ends(seconds(3), TaskState::Failed);
    for (image, state, runs) in
        [("v2", UpdateState::Completed, "v2"), ("bad", UpdateState::Paused, "v1")]
    {
        let (mut world, id) = serving(replicated(1), crashes).await;
        world.update(id, |spec| set_image(spec, image)).await;
        world.pass(seconds(1)).await;
        world.reboot().await;
        world.pass(seconds(60)).await;
        assert_eq!((world.update_state(id), &*world.running_images(id)), (state, runs));
    }
}

#[tokio::test]
async fn a_global_service_leaves_its_node_only_when_the_new_image_works_elsewhere() {
    let place = |spec: &mut ServiceSpec, node: &str| {
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints = vec![format!("node.id == {node}")];
    };
    for (image, node) in [("bad", "n1"), ("v2", "n2")] {
        let mut spec = global();
        place(&mut spec, "n1");
        let (mut world, id) = serving(spec, Image::Rejected).await;
        let old = world.running(id);
        let change = |spec: &mut ServiceSpec| {
            place(spec, "n2");
            set_image(spec, image);
        };
        world.update(id, change).await;
        world.pass(seconds(60)).await;
        assert_eq!((&*world.nodes(id), world.running(id) == old), (node, image == "bad"));
        lose_all_nodes_for_a_while(&mut world).await;
        assert_eq!(world.nodes(id), node);
    }
}

#[tokio::test]
async fn failures_are_counted_without_a_history() {
    let (mut world, id) =
        serving(replicated(1), Image::Ends(seconds(160), TaskState::Failed)).await;
    world.history_limit(0).await;
    world.update(id, |spec| set_image(spec, "bad")).await;
    for (time, expected) in [(400, false), (200, true), (3000, true)] {
        world.pass(seconds(time)).await;
        assert_eq!(keeps_failing(&world.wanted(id)[0], world.clock.now()), expected);
    }
}

#[tokio::test]
async fn no_revision_returns_from_before_the_last_good_one() {
    let (mut world, id) = serving(global(), Image::Unhealthy).await;
    world.pass(seconds(10_000)).await;
    world.set_state("n2", State::Down).await;
    for image in ["v2", "v3"] {
        world.update(id, |spec| set_image(spec, image)).await;
        world.pass(seconds(100)).await;
    }
    let change = |spec: &mut ServiceSpec| {
        set_image(spec, "bad");
        spec.update.get_or_insert_default().monitor = wire_seconds(5000);
    };
    world.update(id, change).await;
    world.pass(seconds(60)).await;
    world.set_state("n2", State::Ready).await;
    world.pass(seconds(60)).await;
    assert_eq!((&*world.nodes(id), &*world.running_images(id)), ("n1 n2", "v3"));
}

const CRASHES: Image = Image::Ends(std::time::Duration::from_secs(1), TaskState::Failed);

async fn revision(world: &mut World, id: ServiceId, image: &str) {
    world.update_with_canary(id, |spec| set_image(spec, image)).await;
    world.pass(seconds(60)).await;
}

/// Gives the ended tasks of an image the current time, as stock and older leaders do when an engine
/// sends a status again.
async fn date_again(world: &World, id: ServiceId, of_image: &str) {
    let mut tasks = world.tasks(id);
    tasks.retain(|task| has_ended(task) && image(task) == of_image);
    assert!(!tasks.is_empty());
    let change = |tx: &mut skep_store::Tx| {
        let now = Some(tx.now());
        for task in &tasks {
            let mut task = Task::clone(task);
            task.status.get_or_insert_default().applied_at = now;
            let labels = &mut task.annotations.get_or_insert_default().labels;
            labels.insert("skep.ran".into(), "6000".into());
            tx.update(task)?;
        }
        Ok(())
    };
    world.write(change).await;
}

#[tokio::test]
async fn the_time_of_a_status_does_not_bring_back_an_older_revision() {
    let (mut world, id) = serving(replicated(1), CRASHES).await;
    revision(&mut world, id, "v2").await;
    date_again(&world, id, "v1").await;
    revision(&mut world, id, "bad").await;
    assert_eq!(world.running_images(id), "v2");
}

#[tokio::test]
async fn a_revision_that_was_rolled_back_does_not_return() {
    let (mut world, id) = serving(replicated(1), CRASHES).await;
    revision(&mut world, id, "v2").await;
    world.roll_back(id).await;
    world.pass(seconds(60)).await;
    revision(&mut world, id, "bad").await;
    assert_eq!(world.running_images(id), "v1");
}

#[tokio::test]
async fn a_failed_rollback_returns_to_the_revision_that_it_has_replaced() {
    let (mut world, id) = serving(replicated(1), CRASHES).await;
    revision(&mut world, id, "v2").await;
    world.images.insert("v1".into(), CRASHES);
    world.roll_back(id).await;
    world.pass(seconds(60)).await;
    let found = (world.update_state(id), world.running_images(id));
    assert_eq!(found, (UpdateState::RollbackPaused, "v2".into()));
}

#[tokio::test]
async fn a_node_that_has_missed_an_update_gets_it_after_two_bad_revisions() {
    let (mut world, id) = serving(global(), Image::Unhealthy).await;
    world.set_state("n2", State::Down).await;
    for image in ["v2", "bad", "worse"] {
        revision(&mut world, id, image).await;
    }
    world.set_state("n2", State::Ready).await;
    world.pass(seconds(60)).await;
    assert_eq!((&*world.nodes(id), &*world.running_images(id)), ("n1 n2", "v2"));
}

#[tokio::test]
async fn a_completed_update_is_not_rolled_back_when_it_fails_on_a_node_that_has_missed_it() {
    let mut spec = global();
    spec.update.get_or_insert_default().set_failure_action(FailureAction::Rollback);
    let (mut world, id) = serving(spec, CRASHES).await;
    world.set_availability("n2", Availability::Pause).await;
    revision(&mut world, id, "v2").await;
    world.images.insert("v2".into(), Image::Unhealthy);
    world.set_availability("n2", Availability::Active).await;
    world.pass(seconds(60)).await;
    world.add_node("n3").await;
    world.pass(seconds(60)).await;
    assert_eq!(world.update_state(id), UpdateState::Paused);
    assert_eq!((&*world.nodes(id), &*world.running_images(id)), ("n1", "v2"));
}

#[tokio::test]
async fn a_reboot_does_not_start_a_revision_that_was_superseded_and_has_stopped_slowly() {
    let mut spec = replicated(1);
    spec.update.get_or_insert_default().set_order(UpdateOrder::StartFirst);
    let (mut world, id) = serving(spec, CRASHES).await;
    world.hung.extend(NODES.map(|node| node.parse::<skep_proto::ids::NodeId>().unwrap()));
    world.update_with_canary(id, |spec| set_image(spec, "v2")).await;
    world.pass(seconds(1)).await;
    revision(&mut world, id, "bad").await;
    world.hung.clear();
    world.pass(seconds(60)).await;
    assert_eq!(world.running_images(id), "v1");
    world.reboot().await;
    world.pass(seconds(60)).await;
    assert_eq!(world.running_images(id), "v1");
}

#[tokio::test]
async fn a_canary_during_a_start_first_rollback_stops_no_task_before_its_successor_runs() {
    let mut spec = replicated(2);
    let config = spec.update.get_or_insert_default();
    (config.order, config.parallelism) = (UpdateOrder::StartFirst.into(), 0);
    spec.rollback = spec.update;
    let (mut world, id) = serving(spec, Image::NeverStarts).await;
    revision(&mut world, id, "v2").await;
    world.images.insert("v1".into(), Image::NeverStarts);
    world.roll_back(id).await;
    world.settle().await;
    let change = |spec: &mut ServiceSpec| {
        set_image(spec, "bad");
        set_label(spec, labels::CANARY, "1");
    };
    world.update_with_canary(id, change).await;
    world.pass(seconds(10)).await;
    assert_eq!((world.running(id).len(), &*world.running_images(id)), (2, "v2"));
}

#[tokio::test]
async fn scaling_a_paused_update_stops_no_task_and_gives_the_new_slots_the_good_revision() {
    for changes_leader in [false, true] {
        let (mut world, id) = serving(replicated(1), CRASHES).await;
        revision(&mut world, id, "bad").await;
        let serving = world.running(id);
        world.update_with_canary(id, |spec| spec.mode = replicated(3).mode).await;
        world.settle().await;
        if changes_leader {
            world.change_leader();
        }
        world.pass(seconds(60)).await;
        let running = world.running(id);
        assert_eq!((running.len(), &*world.running_images(id)), (3, "v1"));
        assert!(running.contains(&serving[0]));
        assert_eq!(world.update_state(id), UpdateState::Paused);
    }
}

#[tokio::test]
async fn scaling_completes_a_paused_update_whose_revision_works_by_now() {
    let (mut world, id) = serving(replicated(1), CRASHES).await;
    revision(&mut world, id, "bad").await;
    world.images.remove("bad");
    world.update_with_canary(id, |spec| spec.mode = replicated(2).mode).await;
    world.pass(seconds(60)).await;
    assert_eq!((world.running(id).len(), &*world.running_images(id)), (2, "bad"));
    assert_eq!(world.update_state(id), UpdateState::Completed);
}

#[tokio::test]
async fn a_node_that_joins_during_a_paused_update_gets_the_good_revision() {
    let (mut world, id) = serving(global(), CRASHES).await;
    revision(&mut world, id, "bad").await;
    world.add_node("n3").await;
    world.pass(seconds(60)).await;
    let images = Vec::from_iter(world.wanted(id).iter().map(|task| image(task).to_owned()));
    assert_eq!((world.running(id).len(), &*images.join(" ")), (3, "v1 v1 v1"));
}

#[tokio::test]
async fn new_attempts_after_a_change_of_a_label_do_not_start_the_old_revision() {
    let mut spec = global();
    spec.update.get_or_insert_default().set_failure_action(FailureAction::Continue);
    let restart = spec.task.get_or_insert_default().restart.get_or_insert_default();
    (restart.max_attempts, restart.delay) = (1, wire_seconds(1));
    restart.set_condition(RestartCondition::Any);
    let (mut world, id) = serving(spec, Image::Unhealthy).await;
    revision(&mut world, id, "bad").await;
    assert_eq!((world.update_state(id), world.running(id).len()), (UpdateState::Completed, 0));
    world.update_with_canary(id, |spec| set_label(spec, "team", "shop")).await;
    while world.turn().await {
        assert!(world.wanted(id).iter().all(|task| image(task) == "bad"));
    }
    assert_eq!(world.wanted(id).len(), 2);
}

#[tokio::test]
async fn an_update_that_found_all_nodes_down_is_made_when_they_are_back() {
    let (mut world, id) = serving(global(), CRASHES).await;
    for node in NODES {
        world.set_state(node, State::Down).await;
    }
    world.pass(seconds(30)).await;
    revision(&mut world, id, "v2").await;
    for node in NODES {
        world.set_state(node, State::Ready).await;
    }
    world.pass(seconds(60)).await;
    assert_eq!((&*world.nodes(id), &*world.running_images(id)), ("n1 n2", "v2"));
}

#[tokio::test]
async fn a_node_that_has_missed_two_revisions_does_not_start_its_old_one_again() {
    let (mut world, id) = serving(global(), CRASHES).await;
    for node in NODES {
        world.set_state(node, State::Down).await;
    }
    world.pass(seconds(30)).await;
    for image in ["v2", "v3"] {
        world.update(id, |spec| set_image(spec, image)).await;
        world.pass(seconds(60)).await;
    }

    world.set_state("n1", State::Ready).await;

    while world.turn().await {
        assert!(world.wanted(id).iter().all(|task| image(task) == "v3"));
    }
    assert_eq!(world.running_images(id), "v3");
}

#[tokio::test]
async fn a_node_that_joins_during_a_healthy_update_never_starts_the_old_revision() {
    let mut spec = global();
    spec.update.get_or_insert_default().monitor = wire_seconds(50);
    let (mut world, id) = serving(spec, CRASHES).await;
    world.update_with_canary(id, |spec| set_image(spec, "v2")).await;
    world.pass(seconds(10)).await;
    world.add_node("n3").await;
    world.pass(seconds(10)).await;
    let tasks = world.tasks(id);
    let on_new_node = tasks.iter().filter(|task| task.node_id == "n3");
    assert_eq!(Vec::from_iter(on_new_node.map(|task| image(task))), ["v2"]);
}

#[tokio::test]
async fn a_new_node_gets_the_host_port_of_an_update_that_has_worked_and_was_paused_later() {
    let publish = |spec: &mut ServiceSpec, published_port| {
        let publish_mode = PublishMode::Host.into();
        let port = PortConfig { published_port, publish_mode, ..Default::default() };
        spec.endpoint.get_or_insert_default().ports = vec![port];
    };
    let mut spec = global();
    publish(&mut spec, 80);
    let (mut world, id) = serving(spec, CRASHES).await;
    world.set_availability("n2", Availability::Pause).await;
    world.update_with_canary(id, |spec| publish(spec, 81)).await;
    world.pass(seconds(60)).await;
    world.images.insert("v1".into(), Image::Unhealthy);
    world.set_availability("n2", Availability::Active).await;
    world.pass(seconds(60)).await;
    assert_eq!(world.update_state(id), UpdateState::Paused);

    world.images.remove("v1");
    world.add_node("n3").await;
    world.settle().await;
    let task = world.wanted(id).into_iter().find(|task| task.node_id == "n3").unwrap();
    assert_eq!(task.spec_version, world.service(id).spec_version);
}
