//! A service recovers after a bad revision has used up its restart attempts.

use skep_objects::labels::{CANARY, RESTORE_LAST_GOOD};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{
        GlobalService, RestartPolicy, Service, ServiceSpec, TaskState, UpdateConfig, UpdateStatus,
        restart_policy::RestartCondition, service_spec::Mode, update_config::FailureAction,
        update_status::UpdateState,
    },
};

use super::world::{
    Image, World, replicated, seconds, set_image, set_label, wire_seconds, with_mode,
};

/// A replicated and a global service with three tasks: first with two restart attempts, then with
/// none. Their slots do not return to the last good spec by themselves.
fn specs() -> impl Iterator<Item = ServiceSpec> {
    [RestartCondition::Any, RestartCondition::None].into_iter().flat_map(|condition| {
        [replicated(3), with_mode(Mode::Global(GlobalService {}))].map(|mut spec| {
            spec.task.as_mut().unwrap().restart = Some(RestartPolicy {
                condition: condition.into(),
                max_attempts: 2,
                delay: wire_seconds(1),
                window: None,
            });
            spec.update = Some(UpdateConfig { parallelism: 0, ..Default::default() });
            set_label(&mut spec, RESTORE_LAST_GOOD, "false");
            spec
        })
    })
}

async fn running(spec: ServiceSpec) -> (World, ServiceId) {
    let mut world = World::of(3).await;
    world.images.insert("bad".into(), Image::Ends(seconds(1), TaskState::Failed));
    let web = world.add_service("web", spec).await;
    world.settle().await;
    (world, web)
}

async fn revision(world: &mut World, web: ServiceId, image: &str) {
    world.update_with_canary(web, |spec| set_image(spec, image)).await;
    world.pass(seconds(60)).await;
}

/// Rolls the service back as UpdateService does.
pub(super) async fn roll_back(world: &World, web: ServiceId) {
    let mut service = Service::clone(&world.service(web));
    std::mem::swap(&mut service.spec, &mut service.previous_spec);
    std::mem::swap(&mut service.spec_version, &mut service.previous_spec_version);
    world
        .write(|tx| {
            service.update_status = Some(UpdateStatus {
                state: UpdateState::RollbackStarted.into(),
                started_at: Some(tx.now()),
                ..Default::default()
            });
            tx.update(service).map(drop)
        })
        .await;
}

#[track_caller]
fn assert_recovered(world: &World, web: ServiceId, images: &str, state: UpdateState) {
    assert_eq!(
        (world.running(web).len(), world.running_images(web).as_str(), world.update_state(web)),
        (3, images, state),
        "{:?}",
        world.service(web).spec.as_ref().unwrap().mode
    );
}

#[tokio::test]
async fn a_rollback_starts_the_previous_spec() {
    for spec in specs() {
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        assert_eq!(world.wanted(web), []);
        roll_back(&world, web).await;
        world.settle().await;
        assert_recovered(&world, web, "v1", UpdateState::RollbackStarted);
        world.pass(seconds(60)).await;
        assert_recovered(&world, web, "v1", UpdateState::RollbackCompleted);
    }
}

#[tokio::test]
async fn a_rollback_to_a_spec_that_fails_too_is_paused() {
    for spec in specs() {
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        world.images.insert("v1".into(), Image::Ends(seconds(1), TaskState::Failed));
        roll_back(&world, web).await;
        world.pass(seconds(60)).await;
        assert_eq!(world.update_state(web), UpdateState::RollbackPaused);
    }
}

#[tokio::test]
async fn a_rollback_of_a_label_does_not_run_an_ended_task_again() {
    for (mut spec, end) in specs().zip([TaskState::Complete, TaskState::Failed]) {
        let restart = spec.task.as_mut().unwrap().restart.as_mut().unwrap();
        restart.set_condition(RestartCondition::None);
        let mut world = World::of(3).await;
        world.images.insert("v1".into(), Image::Ends(seconds(1), end));
        let migration = world.add_service("migration", spec).await;
        world.pass(seconds(60)).await;
        world.update_with_canary(migration, |spec| set_label(spec, "team", "shop")).await;
        world.pass(seconds(60)).await;
        roll_back(&world, migration).await;
        world.pass(seconds(60)).await;
        assert_eq!(world.tasks(migration).len(), 3, "{end:?}");
        assert_eq!(world.update_state(migration), UpdateState::RollbackCompleted);
    }
}

#[tokio::test]
async fn an_update_starts_tasks_with_the_new_spec() {
    for spec in specs() {
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        revision(&mut world, web, "v2").await;
        assert_recovered(&world, web, "v2", UpdateState::Completed);
    }
}

#[tokio::test]
async fn an_automatic_rollback_starts_the_previous_spec() {
    for mut spec in specs() {
        let restart = spec.task.as_mut().unwrap().restart.as_mut().unwrap();
        restart.set_condition(RestartCondition::None);
        spec.update.as_mut().unwrap().set_failure_action(FailureAction::Rollback);
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        assert_recovered(&world, web, "v1", UpdateState::RollbackCompleted);
    }
}

#[tokio::test]
async fn an_abort_starts_the_stable_spec() {
    for mut spec in specs() {
        set_label(&mut spec, CANARY, "1");
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        assert_eq!(world.wanted(web).len(), 2);
        world.abort(web).await;
        world.pass(seconds(60)).await;
        assert_recovered(&world, web, "v1", UpdateState::RollbackCompleted);
    }
}

#[tokio::test]
async fn the_next_canary_takes_the_slot_of_the_failed_one() {
    for mut spec in specs() {
        set_label(&mut spec, CANARY, "1");
        let (mut world, web) = running(spec).await;
        revision(&mut world, web, "bad").await;
        revision(&mut world, web, "v2").await;
        assert_recovered(&world, web, "v1 v2", UpdateState::Updating);
    }
}

/// A service whose tasks have used up their attempts, though its image works again.
async fn given_up(spec: ServiceSpec) -> (World, ServiceId) {
    let (mut world, web) = running(spec).await;
    world.update_with_canary(web, |spec| set_label(spec, "team", "shop")).await;
    world.images.insert("v1".into(), Image::Ends(seconds(1), TaskState::Failed));
    for task in world.running(web) {
        world.end(&task.id, TaskState::Failed).await;
    }
    world.pass(seconds(60)).await;
    assert_eq!(world.wanted(web), []);
    world.images.remove("v1");
    (world, web)
}

#[tokio::test]
async fn a_change_or_a_rollback_of_a_label_gives_used_up_slots_all_their_attempts() {
    for spec in specs().take(2) {
        for is_rollback in [false, true] {
            let (mut world, web) = given_up(spec.clone()).await;
            if is_rollback {
                roll_back(&world, web).await;
            } else {
                world.update_with_canary(web, |spec| set_label(spec, "team", "web")).await;
            }
            for expected in [3, 3, 3, 0] {
                world.pass(seconds(60)).await;
                assert_eq!(world.running(web).len(), expected, "rollback: {is_rollback}");
                for task in world.running(web) {
                    world.end(&task.id, TaskState::Failed).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn a_slot_that_keeps_failing_gets_the_canary() {
    for mut spec in specs() {
        set_label(&mut spec, CANARY, "1");
        let (mut world, web) = running(spec).await;
        let last = world.running(web).pop().unwrap();
        world.images.insert("v1".into(), Image::Ends(seconds(1), TaskState::Failed));
        world.end(&last.id, TaskState::Failed).await;
        world.pass(seconds(60)).await;
        assert_eq!(world.running(web).len(), 2);
        revision(&mut world, web, "v2").await;
        assert_recovered(&world, web, "v1 v2", UpdateState::Updating);
    }
}

#[tokio::test]
async fn changes_of_a_failed_update_stop_no_other_task_and_keep_the_way_back() {
    for mut spec in specs() {
        spec.update = Some(UpdateConfig { parallelism: 1, ..Default::default() });
        let (mut world, web) = running(spec).await;
        world.images.insert("v2".into(), Image::Unhealthy);
        world.images.insert("v3".into(), Image::Unhealthy);
        for image in ["v2", "v2", "v3", "v3"] {
            revision(&mut world, web, image).await;
            assert_eq!(
                (world.running(web).len(), world.update_state(web)),
                (2, UpdateState::Paused)
            );
        }
        roll_back(&world, web).await;
        world.pass(seconds(60)).await;
        assert_recovered(&world, web, "v1", UpdateState::RollbackCompleted);
    }
}
