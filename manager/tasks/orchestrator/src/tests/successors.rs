//! In a stop-first update, the old task runs until the new one is prepared.

use std::sync::Arc;

use skep_objects::{labels::PREPARE_FIRST, task::successor::has_never_run};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{
        GlobalService, RestartPolicy, ServiceSpec, Task, TaskState,
        restart_policy::RestartCondition, service_spec::Mode, update_config::FailureAction,
        update_status::UpdateState,
    },
};

use super::{
    recovery::roll_back,
    world::{Image, World, replicated, seconds, set_image, set_label, wire_seconds, with_mode},
};
use crate::restart_count::Restarts;

/// A replicated and a global service with each restart policy.
fn specs() -> impl Iterator<Item = ServiceSpec> {
    let policies = [
        RestartPolicy { condition: RestartCondition::Any.into(), ..Default::default() },
        RestartPolicy { condition: RestartCondition::None.into(), ..Default::default() },
        RestartPolicy {
            condition: RestartCondition::OnFailure.into(),
            max_attempts: 2,
            ..Default::default()
        },
    ];
    policies.into_iter().flat_map(|policy| {
        [replicated(2), with_mode(Mode::Global(GlobalService {}))].map(|mut spec| {
            spec.task.as_mut().unwrap().restart = Some(policy);
            spec
        })
    })
}

/// One replica, whose update does not pause.
fn continuing() -> ServiceSpec {
    let mut spec = replicated(1);
    spec.update.as_mut().unwrap().set_failure_action(FailureAction::Continue);
    spec
}

struct Scene {
    world: World,
    web: ServiceId,
    /// The tasks of the first spec.
    old: Vec<Arc<Task>>,
}

impl Scene {
    async fn new(spec: ServiceSpec) -> Scene {
        let mut world = World::of(2).await;
        world.images.insert("missing".into(), Image::Rejected);
        world.images.insert("slow".into(), Image::NeverStarts);
        let web = world.add_service("web", spec).await;
        world.settle().await;
        Scene { old: world.running(web), world, web }
    }

    async fn revision(&mut self, image: &str) {
        self.world.update(self.web, |spec| set_image(spec, image)).await;
        self.world.pass(seconds(60)).await;
    }

    #[track_caller]
    fn assert_untouched(&self, state: UpdateState) {
        assert_eq!(self.world.running(self.web), self.old);
        assert_eq!(self.world.update_state(self.web), state);
    }
}

#[tokio::test]
async fn the_old_task_runs_during_the_pull_and_under_a_new_leader() {
    for spec in specs() {
        let mut scene = Scene::new(spec).await;
        scene.revision("slow").await;
        scene.world.change_leader();
        scene.world.pass(seconds(600)).await;
        scene.assert_untouched(UpdateState::Updating);
        let Scene { mut world, web, .. } = scene;
        assert_eq!(world.wanted(web).len(), 3);
        world.images.remove("slow");
        world.pass(seconds(60)).await;
        assert_eq!(world.running_images(web), "slow");
        assert_eq!((world.wanted(web).len(), world.update_state(web)), (2, UpdateState::Completed));
    }
}

#[tokio::test]
async fn a_missing_image_fails_the_update_by_its_action_and_stops_nothing() {
    for (action, state) in [
        (FailureAction::Pause, UpdateState::Paused),
        (FailureAction::Rollback, UpdateState::RollbackCompleted),
        (FailureAction::Continue, UpdateState::Completed),
    ] {
        for mut spec in specs() {
            spec.update.as_mut().unwrap().set_failure_action(action);
            let mut scene = Scene::new(spec).await;
            scene.revision("missing").await;
            scene.assert_untouched(state);
            scene.revision("v2").await;
            assert_eq!(scene.world.running_images(scene.web), "v2");
        }
    }
}

#[tokio::test]
async fn attempts_follow_the_restart_policy() {
    for (mut spec, expected) in specs().step_by(2).zip([12..16, 1..2, 3..4]) {
        spec.mode = replicated(1).mode;
        spec.update.as_mut().unwrap().set_failure_action(FailureAction::Continue);
        let mut scene = Scene::new(spec).await;
        scene.world.history_limit(100).await;
        scene.revision("missing").await;
        scene.world.change_leader();
        scene.world.settle().await;
        // Limited attempts also limit the history, so their count comes from the last task.
        let tasks = scene.world.tasks(scene.web);
        let restarts =
            tasks.iter().filter_map(|task| Restarts::told_by(task)).map(|all| all.count()).max();
        let attempts = restarts.map_or(tasks.len() as u64 - 1, |restarts| restarts + 1);
        assert!(expected.contains(&attempts), "{attempts}, not {expected:?}");
    }
}

#[tokio::test]
async fn a_rollback_or_another_update_drops_only_the_successor() {
    for image in ["slow", "missing"] {
        for spec in specs() {
            let mut scene = Scene::new(spec).await;
            scene.revision(image).await;
            roll_back(&scene.world, scene.web).await;
            scene.world.pass(seconds(60)).await;
            scene.assert_untouched(UpdateState::RollbackCompleted);
            assert_eq!(scene.world.wanted(scene.web), scene.old);
            scene.revision("slow").await;
            scene.revision("missing").await;
            scene.assert_untouched(UpdateState::Paused);
        }
    }
}

#[tokio::test]
async fn the_old_task_runs_through_the_restart_delay_of_its_successor() {
    let mut spec = continuing();
    let policy = RestartPolicy { delay: wire_seconds(100), ..Default::default() };
    spec.task.as_mut().unwrap().restart =
        Some(RestartPolicy { condition: RestartCondition::Any.into(), ..policy });
    let mut scene = Scene::new(spec).await;
    scene.revision("missing").await;
    scene.world.images.remove("missing");
    for _ in 0..20 {
        scene.world.pass(seconds(10)).await;
        assert_eq!(scene.world.running(scene.web).len(), 1);
    }
    assert_eq!(scene.world.running_images(scene.web), "missing");
}

#[tokio::test]
async fn a_failed_successor_does_not_make_a_finished_task_run_again() {
    let spec = specs().nth(2).unwrap();
    let mut scene = Scene::new(spec).await;
    scene.revision("missing").await;
    let Scene { mut world, web, old } = scene;
    roll_back(&world, web).await;
    world.pass(seconds(60)).await;
    for task in &old {
        world.end(&task.id, TaskState::Complete).await;
    }
    world.settle().await;
    world.change_leader();
    world.pass(seconds(60)).await;
    assert_eq!(world.tasks(web).iter().filter(|task| !has_never_run(task)).count(), 2);
}

#[tokio::test]
async fn a_label_stops_the_old_task_at_once() {
    let mut scene = Scene::new(replicated(1)).await;
    scene.revision("slow").await;
    scene.world.update(scene.web, |spec| set_label(spec, PREPARE_FIRST, "false")).await;
    scene.world.settle().await;
    assert_eq!(scene.world.running(scene.web), []);
}

#[tokio::test]
async fn the_history_keeps_a_task_that_has_outlived_many_successors() {
    let mut scene = Scene::new(continuing()).await;
    scene.revision("missing").await;
    scene.revision("v2").await;
    let tables = scene.world.store.view();
    assert!(tables.get_text::<Task>(&scene.old[0].id).is_some());
}

#[tokio::test]
async fn a_paused_update_waits_for_the_operator_and_restarts_the_old_spec() {
    for spec in specs().take(2) {
        let mut scene = Scene::new(spec).await;
        scene.revision("missing").await;
        scene.world.images.remove("missing");
        scene.world.pass(seconds(60)).await;
        // An older leader would start a waiting task beside the old one.
        assert_eq!(scene.world.wanted(scene.web), scene.old);
        for task in &scene.old {
            scene.world.end(&task.id, TaskState::Failed).await;
        }
        scene.world.pass(seconds(60)).await;
        assert_eq!(scene.world.running_images(scene.web), "v1");
        scene.revision("missing").await;
        assert_eq!(scene.world.running_images(scene.web), "missing");
    }
}

#[tokio::test]
async fn repeating_a_revision_that_crashes_stops_no_other_task() {
    let mut spec = replicated(4);
    let update = spec.update.as_mut().unwrap();
    (update.parallelism, update.delay, update.monitor) = (1, wire_seconds(3), wire_seconds(5));
    let Scene { mut world, web, old } = Scene::new(spec).await;
    world.images.insert("crash".into(), Image::Ends(seconds(2), TaskState::Failed));
    world.update_with_canary(web, |spec| set_image(spec, "crash")).await;
    // The command comes at each point of the crash loop.
    for wait in 20..30 {
        world.pass(seconds(wait)).await;
        assert_eq!(world.update_state(web), UpdateState::Paused);
        assert_eq!(world.running(web).iter().filter(|task| old.contains(task)).count(), 3);
        world.update_with_canary(web, |spec| spec.update.as_mut().unwrap().delay = None).await;
    }
}

#[tokio::test]
async fn a_revision_that_has_never_run_is_no_target_of_a_rollback() {
    let mut scene = Scene::new(replicated(1)).await;
    scene.revision("slow").await;
    scene.world.update_with_canary(scene.web, |spec| set_image(spec, "missing")).await;
    scene.world.pass(seconds(60)).await;
    roll_back(&scene.world, scene.web).await;
    scene.world.pass(seconds(60)).await;
    scene.assert_untouched(UpdateState::RollbackCompleted);
}

#[tokio::test]
async fn an_old_task_is_restarted_while_its_successor_finds_no_node() {
    let Scene { mut world, web, old } = Scene::new(replicated(1)).await;
    world.images.insert("large".into(), Image::FindsNoNode);
    world.update(web, |spec| set_image(spec, "large")).await;
    world.pass(seconds(60)).await;
    let new =
        world.wanted(web).iter().find(|task| task.node_id.is_empty()).unwrap().id.parse().unwrap();
    let explain = |task: &mut Task| task.status.as_mut().unwrap().err = "no suitable node".into();
    world.write(|tx| tx.modify::<Task>(&new, explain).map(drop)).await;
    for _ in 0..3 {
        world.end(&world.running(web)[0].id, TaskState::Failed).await;
        world.pass(seconds(60)).await;
        assert_eq!(world.running(web)[0].spec, old[0].spec);
        assert_eq!((world.wanted(web).len(), world.update_state(web)), (2, UpdateState::Updating));
        world.change_leader();
    }
    world.images.remove("large");
    world.pass(seconds(60)).await;
    assert_eq!(world.running_images(web), "large");
}

#[tokio::test]
async fn a_canary_is_newer_than_a_task_of_a_clock_that_was_ahead() {
    let mut spec = replicated(1);
    set_label(&mut spec, skep_objects::labels::CANARY, "1");
    let Scene { mut world, web, .. } = Scene::new(spec).await;
    world.update_with_canary(web, |spec| set_image(spec, "slow")).await;
    world.pass(seconds(1)).await;
    let mut tasks = world.wanted(web);
    let ahead = Some((world.clock.now() + seconds(600)).into());
    Arc::make_mut(&mut tasks[0]).meta.as_mut().unwrap().created_at = ahead;
    let (view, service) = (world.store.view(), world.service(web));
    assert!(crate::canary::slots::is_canary(&view, &service, &[&tasks[1], &tasks[0]]));
}
