//! The only task of a service is stopped by its node's daemon, which is quicker than the engine.

use std::sync::Arc;

use skep_objects::{labels::DRAIN_DELAY, task::is_wanted};
use skep_proto::{
    ids::{NodeId, ServiceId},
    leaving::{awaits_direct_stop, has_direct_stop, is_leaving},
    pairing::{DAEMON_LABEL, labels_mut},
    swarmkit::{
        GlobalService, Node, NodeRole, ServiceSpec, Task, node_status::State, service_spec::Mode,
        update_config::UpdateOrder,
    },
    version::{CURRENT, OLDEST_SUPPORTED},
};

use super::world::{Image, World, replicated, seconds, set_image, set_label, with_mode};

/// Runs a service on one node. Its tasks never stop, so that their labels can be read.
async fn serving(spec: ServiceSpec, has_daemon: bool) -> (World, ServiceId) {
    let mut world = World::of(1).await;
    world.hung.insert("n1".parse::<NodeId>().unwrap());
    world.images.insert("slow".into(), Image::NeverStarts);
    if has_daemon {
        add_program(&world, "d", &format!("skep-{CURRENT}"), NodeRole::Worker).await;
        world
            .change_node("n1", |node| {
                drop(labels_mut(node).insert(DAEMON_LABEL.into(), "d".into()))
            })
            .await;
    }
    let id = world.add_service("web", spec).await;
    world.pass(seconds(60)).await;
    (world, id)
}

/// Adds a node that gets no tasks.
async fn add_program(world: &World, id: &str, version: &str, role: NodeRole) {
    let mut node = Node { id: id.into(), ..Default::default() };
    node.spec.get_or_insert_default().set_desired_role(role);
    let engine = node.description.get_or_insert_default().engine.get_or_insert_default();
    engine.engine_version = version.into();
    world.write(|tx| tx.create(node).map(drop)).await;
}

#[track_caller]
fn stopping(world: &World, id: ServiceId) -> Arc<Task> {
    world.tasks(id).into_iter().find(|task| !is_wanted(task)).expect("a task is told to stop")
}

#[tokio::test]
async fn an_update_stops_a_task_directly_only_if_no_other_runs_and_its_node_has_a_daemon() {
    let mut start_first = replicated(1);
    start_first.update.get_or_insert_default().set_order(UpdateOrder::StartFirst);
    for (case, spec, has_daemon, is_direct) in [
        ("the only task", replicated(1), true, true),
        ("no daemon", replicated(1), false, false),
        ("two replicas", replicated(2), true, false),
        ("global", with_mode(Mode::Global(GlobalService {})), true, false),
        ("its successor runs", start_first, true, false),
    ] {
        let (mut world, id) = serving(spec, has_daemon).await;

        world.update(id, |spec| set_image(spec, "v2")).await;
        world.pass(seconds(1)).await;

        assert_eq!(has_direct_stop(&stopping(&world, id)), is_direct, "{case}");
    }
}

#[tokio::test]
async fn scaling_down_stops_a_task_directly_only_if_it_was_the_only_one() {
    for (before, after, is_direct) in [(1, 0, true), (2, 1, false), (2, 0, false)] {
        let (mut world, id) = serving(replicated(before), true).await;

        world.update(id, |spec| spec.mode = replicated(after).mode).await;
        world.pass(seconds(1)).await;

        assert_eq!(has_direct_stop(&stopping(&world, id)), is_direct, "{before} to {after}");
    }
}

#[tokio::test]
async fn a_task_is_not_stopped_directly_if_a_stock_or_older_manager_could_repeat_that() {
    for (version, is_direct) in [
        (format!("skep-{CURRENT}"), true),
        (format!("skep-{OLDEST_SUPPORTED}.0"), false),
        ("28.5.2".to_owned(), false),
    ] {
        let (mut world, id) = serving(replicated(1), true).await;
        add_program(&world, "m", &version, NodeRole::Manager).await;

        world.update(id, |spec| set_image(spec, "v2")).await;
        world.pass(seconds(1)).await;

        assert_eq!(has_direct_stop(&stopping(&world, id)), is_direct, "{version}");
    }
}

#[tokio::test]
async fn a_task_on_a_node_that_is_down_is_not_stopped_directly() {
    let (mut world, id) = serving(replicated(1), true).await;

    world.set_state("n1", State::Down).await;
    world.pass(seconds(1)).await;

    assert!(!has_direct_stop(&stopping(&world, id)));
}

#[tokio::test]
async fn a_task_that_has_not_started_is_not_stopped_directly() {
    let mut spec = replicated(1);
    set_image(&mut spec, "slow");
    let (mut world, id) = serving(spec, true).await;

    world.update(id, |spec| set_image(spec, "v2")).await;
    world.pass(seconds(1)).await;

    assert!(!has_direct_stop(&stopping(&world, id)));
}

#[tokio::test]
async fn a_task_is_leaving_for_its_drain_delay_and_then_awaits_its_direct_stop() {
    let mut spec = replicated(1);
    set_label(&mut spec, DRAIN_DELAY, "5s");
    let (mut world, id) = serving(spec, true).await;
    world.update(id, |spec| set_image(spec, "v2")).await;

    world.pass(seconds(4)).await;
    assert!(is_leaving(&stopping(&world, id)));

    world.pass(seconds(2)).await;
    let task = stopping(&world, id);
    assert!(!is_leaving(&task) && awaits_direct_stop(&task), "{:?}", task.annotations);
}
