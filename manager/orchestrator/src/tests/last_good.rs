//! Bad releases that are left alone, and reboots during good ones.

use skep_objects::{labels, slot_failures::keeps_failing};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{
        GlobalService, ServiceSpec, TaskState,
        node_status::State,
        service_spec::Mode,
        update_config::{FailureAction, UpdateOrder},
        update_status::UpdateState,
    },
};

use super::world::{
    Image, World, replicated, seconds, set_image, set_label, wire_seconds, with_mode,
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
async fn after_bad_releases_and_outages_each_slot_runs_the_last_good_one() {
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
async fn no_release_returns_from_before_the_last_good_one() {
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
