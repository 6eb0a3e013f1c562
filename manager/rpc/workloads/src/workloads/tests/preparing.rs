//! Stop-first updates with the real scheduler, where the new task needs the room of the old one.

use super::*;
use skep_deployments::testing::{CRASHES, MISSING, shop};

/// Services that have a task on each of the two nodes, and no room for another one.
fn without_room() -> [Wanted; 4] {
    let host_port = |spec: &mut ServiceSpec| {
        let port = &mut spec.endpoint.as_mut().unwrap().ports[0];
        port.set_publish_mode(port_config::PublishMode::Host);
    };
    let one_per_node =
        |task: &mut TaskSpec| task.placement.get_or_insert_default().max_replicas = 1;
    [
        labelled("web", "a", 2, &[]).port(80).with(host_port),
        labelled("web", "a", 2, &[]).port(80).with(host_port).global(),
        labelled("web", "a", 2, &["skep.sticky=true"]).port(80).with(host_port),
        labelled("web", "a", 2, &[]).with_task(one_per_node),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_stops_nothing_and_the_next_update_succeeds() {
    for wanted in without_room() {
        let world = World::new().await;
        world.create("web", wanted).await;
        let old = world.running("web");
        world.hotfix("web", MISSING).await;
        assert_eq!((old.len(), &world.running("web")), (2, &old));
        assert!(world.message("web").starts_with("update paused"), "{}", world.message("web"));
        let explained = world.explained("web");
        assert!(explained.contains("no such image"), "{explained}");
        assert!(explained.contains("it has an earlier spec, with the image a"), "{explained}");
        world.hotfix("web", "b").await;
        assert_eq!((world.running_images("web").as_str(), world.starts("web")), ("b b", 4));
    }
}

#[tokio::test(start_paused = true)]
async fn a_constraint_that_no_node_meets_stops_nothing() {
    let world = World::new().await;
    world.create("web", labelled("web", "a", 1, &[])).await;
    let typo = labelled("web", "a", 1, &[]).constraint("node.labels.typo==1").0.spec.unwrap();
    world.change("web", |spec| *spec = typo).await;
    assert_eq!((world.running_images("web").as_str(), world.starts("web")), ("a", 1));
    assert!(world.explained("web").contains("the old task keeps running"));
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_continues_after_failures_does_not_succeed_with_the_old_tasks() {
    let world = World::new().await;
    let stack = |image| {
        shop([labelled("web", image, 1, &[]).with(|spec| {
            let update = spec.update.get_or_insert_default();
            update.set_failure_action(update_config::FailureAction::Continue);
        })])
    };
    world.succeed(&stack("a")).await;
    let error = world.deploy(&stack(MISSING)).await.error;
    assert!(error.contains("keep the old spec, because the new ones fail: no such"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_explanation_of_a_crash_loop_begins_with_the_error() {
    let world = World::new().await;
    let slowly = |task: &mut TaskSpec| {
        let restart = task.restart.get_or_insert_default();
        restart.set_condition(restart_policy::RestartCondition::Any);
        restart.delay = Duration::from_secs(30).try_into().ok();
    };
    world.create("web", labelled("web", CRASHES, 1, &[]).with_task(slowly)).await;
    let explained = world.explained("web");
    let expected = "reason: \"the last task failed: exit status 1; next attempt in 2";
    assert!(explained.contains(expected), "{explained}");
}

#[tokio::test(start_paused = true)]
async fn a_global_service_loses_all_its_nodes_only_on_purpose() {
    let world = World::new().await;
    let web = |labels| labelled("web", "a", 1, labels).global();
    world.succeed(&shop([web(&[])])).await;
    let refusal = world.refusal(&shop([web(&[]).constraint("node.role==manger")])).await;
    assert!(refusal.contains("all tasks would stop"), "{refusal}");
    world.succeed(&shop([web(&["skep.prepare-first=false"]).constraint("node.id==none")])).await;
    pass(10).await;
    assert_eq!(world.running("web"), []);
}

#[tokio::test(start_paused = true)]
async fn scaling_down_after_a_failed_update_keeps_the_tasks_that_run() {
    let world = World::new().await;
    world.create("web", labelled("web", "a", 2, &[])).await;
    world.hotfix("web", MISSING).await;
    for replicas in [4, 2] {
        world.change("web", |spec| scale(spec, replicas)).await;
    }
    assert_eq!(world.running_images("web"), "a a");
}

#[tokio::test(start_paused = true)]
async fn a_sticky_service_with_a_wrong_constraint_is_not_told_to_leave_its_data() {
    let world = World::new().await;
    let db = || labelled("db", "a", 1, &["skep.sticky=true"]);
    world.create("db", db()).await;
    world.change("db", |spec| *spec = db().constraint("node.id==typo").0.spec.unwrap()).await;
    let explained = world.explained("db");
    assert!(explained.contains("rollback db") && !explained.contains("release"), "{explained}");
}

#[tokio::test(start_paused = true)]
async fn the_explanation_of_a_running_task_names_the_crashes_before_it() {
    let world = World::new().await;
    let restarts = |task: &mut TaskSpec| {
        task.restart.get_or_insert_default().set_condition(restart_policy::RestartCondition::Any);
    };
    world.create("web", labelled("web", "a", 1, &[]).with_task(restarts)).await;
    assert!(world.explained("web").contains("nothing to do"));
    for _ in 0..2 {
        world.end(&world.running("web")[0], TaskState::Failed).await;
        pass(20).await;
    }
    let explained = world.explained("web");
    assert!(
        explained.contains("it runs now, but at least 2 tasks before it failed"),
        "{explained}"
    );
}
