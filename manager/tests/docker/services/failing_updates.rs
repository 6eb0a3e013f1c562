//! Updates that fail: paused, rolled back or continued; and manual rollbacks.

use std::collections::BTreeSet;

use skep_proto::{
    prost_types,
    swarmkit::{
        RestartPolicy, Service, TaskState, UpdateConfig, UpdateServiceRequest,
        restart_policy::RestartCondition,
        update_config::{FailureAction, UpdateOrder},
        update_service_request::Rollback,
        update_status::UpdateState,
    },
};

use super::{
    recording::Recording,
    rolling_updates::all_have,
    scene::{Scene, running, state},
    spec::{Spec, replicated},
};

const REPLICAS: usize = 4;

pub async fn failed_updates_are_paused_rolled_back_or_continued(scene: &Scene) {
    let mut spec = replicated("failing", REPLICAS as u64)
        .updates(one_by_one(FailureAction::Pause))
        .restarts(rare_restarts());
    spec.0.rollback = Some(quick(FailureAction::Pause));
    let service = scene.create(&spec).await;
    scene.wait_running(&service, REPLICAS).await;
    let broken = spec.clone().script("exit 1").env("SPEC", "broken");

    a_failed_update_is_paused(scene, &service, &broken).await;
    let spec = spec.updates(quick(FailureAction::Pause));
    let good = spec.clone().env("SPEC", "2");
    another_update_continues(scene, &service, &good).await;
    a_failed_start_first_update_keeps_the_old_tasks(scene, &service, &good).await;
    a_missing_image_stops_no_container(scene, &service, &good).await;
    let broken = broken.updates(one_by_one(FailureAction::Rollback));
    a_failed_update_is_rolled_back_automatically(scene, &service, &broken).await;
    a_failed_update_is_rolled_back_manually(scene, &service, &spec.env("SPEC", "3")).await;
    let broken = broken.updates(quick(FailureAction::Continue));
    with_continue_a_failed_update_replaces_all_tasks(scene, &service, &broken).await;
    scene.remove(&service).await;
}

async fn a_failed_update_is_paused(scene: &Scene, service: &str, broken: &Spec) {
    let before = containers(scene, service);
    let mut recording = Recording::begin(scene, service).await;
    scene.update(service, broken).await;
    let paused = recording.until(UpdateState::Paused).await;
    let failed = recording.newcomers().find(|t| state(t) == TaskState::Failed).unwrap();
    assert_eq!(
        message(&paused),
        format!("update paused due to failure or early termination of task {}", failed.id)
    );
    assert_eq!(recording.places(), 1, "one place was tried");
    // The slot that was tried returns to the old spec, with a new container.
    let after = containers(scene, service);
    assert_eq!(after.intersection(&before).count(), REPLICAS - 1, "{before:?} {after:?}");
}

async fn another_update_continues(scene: &Scene, service: &str, good: &Spec) {
    let mut recording = Recording::begin(scene, service).await;
    scene.update(service, good).await;
    let completed = recording.until(UpdateState::Completed).await;
    assert_eq!(message(&completed), "update completed");
    all_have(scene, service, "SPEC=2").await;
}

/// A rollback restarts nothing that is still running.
async fn a_failed_start_first_update_keeps_the_old_tasks(
    scene: &Scene,
    service: &str,
    good: &Spec,
) {
    let before = containers(scene, service);
    let mut config = one_by_one(FailureAction::Pause);
    config.set_order(UpdateOrder::StartFirst);
    let mut recording = Recording::begin(scene, service).await;
    let mut mistyped = good.clone().updates(config);
    mistyped.container().command = vec!["no-such-program".to_owned()];
    scene.update(service, &mistyped).await;
    recording.until(UpdateState::Paused).await;
    assert_eq!(recording.places(), 1, "one place was tried");
    let failed = recording.newcomers().find(|task| state(task) == TaskState::Failed).unwrap();
    let err = &failed.status.as_ref().unwrap().err;
    assert!(err.contains("no-such-program"), "{err}");
    assert_eq!(containers(scene, service), before);

    // The paused update has left no attempt of the new spec, so nothing is replaced.
    scene.update(service, good).await;
    all_have(scene, service, "SPEC=2").await;
    assert_eq!(containers(scene, service), before);
}

async fn a_missing_image_stops_no_container(scene: &Scene, service: &str, good: &Spec) {
    let before = containers(scene, service);
    let mut recording = Recording::begin(scene, service).await;
    let mut mistyped = good.clone();
    mistyped.container().image = "localhost:1/mistyped:1".to_owned();
    scene.update(service, &mistyped).await;
    recording.until(UpdateState::Paused).await;
    assert!(recording.newcomers().any(|task| state(task) == TaskState::Rejected));
    assert_eq!((recording.least, &containers(scene, service)), (REPLICAS, &before));

    scene.update(service, good).await;
    recording
        .until_it("the rejected tasks to be given up", |recording| {
            let mut newcomers = recording.newcomers();
            newcomers.all(|task| task.desired_state() == TaskState::Shutdown).then_some(())
        })
        .await;
    all_have(scene, service, "SPEC=2").await;
    assert_eq!(containers(scene, service), before);
}

async fn a_failed_update_is_rolled_back_automatically(scene: &Scene, service: &str, broken: &Spec) {
    let before = containers(scene, service);
    let mut recording = Recording::begin(scene, service).await;
    scene.update(service, broken).await;
    let begun = recording.until(UpdateState::RollbackStarted).await;
    let failed = recording.newcomers().find(|t| state(t) == TaskState::Failed).unwrap();
    assert_eq!(
        message(&begun),
        format!("update rolled back due to failure or early termination of task {}", failed.id)
    );
    let done = recording.until(UpdateState::RollbackCompleted).await;
    assert_eq!(message(&done), "rollback completed");
    assert_eq!(recording.places(), 1, "one place was tried");
    all_have(scene, service, "SPEC=2").await;
    let kept = containers(scene, service).intersection(&before).count();
    assert_eq!(kept, REPLICAS - 1, "the others were left alone");
}

async fn a_failed_update_is_rolled_back_manually(scene: &Scene, service: &str, other: &Spec) {
    let mut recording = Recording::begin(scene, service).await;
    scene.update(service, other).await;
    recording.until(UpdateState::Completed).await;
    all_have(scene, service, "SPEC=3").await;

    let now = scene.service(service).await.unwrap();
    let request = UpdateServiceRequest {
        service_id: now.id,
        service_version: now.meta.and_then(|meta| meta.version),
        spec: now.spec,
        rollback: Rollback::Previous.into(),
    };
    scene.manager().control_client().update_service(request).await.unwrap();
    let begun = recording.until(UpdateState::RollbackStarted).await;
    assert_eq!(message(&begun), "manually requested rollback");
    recording.until(UpdateState::RollbackCompleted).await;
    all_have(scene, service, "SPEC=2").await;
}

async fn with_continue_a_failed_update_replaces_all_tasks(
    scene: &Scene,
    service: &str,
    broken: &Spec,
) {
    let mut recording = Recording::begin(scene, service).await;
    scene.update(service, broken).await;
    recording.until(UpdateState::Completed).await;
    assert_eq!(recording.places(), REPLICAS, "all were moved to a spec that cannot run");
    // A busy engine reports the exit only after the update has ended.
    recording
        .until_it("all new tasks to fail", |recording| {
            let failed = recording.newcomers().filter(|task| state(task) == TaskState::Failed);
            (failed.count() == REPLICAS).then_some(())
        })
        .await;
    assert_eq!(running(&scene.tasks(service).await.unwrap()).count(), 0);
    scene.wait_containers(service, &vec![0; scene.engines().len()]).await;
}

fn message(service: &Service) -> &str {
    service.update_status.as_ref().map_or("", |status| &status.message)
}

fn containers(scene: &Scene, service: &str) -> BTreeSet<String> {
    let on_each = scene.engines().iter().map(|engine| scene.containers(engine, service).unwrap());
    on_each.flatten().collect()
}

/// One slot at a time, monitored long enough for a busy engine to report a failure. That ends the
/// wait.
fn one_by_one(action: FailureAction) -> UpdateConfig {
    let long = Some(prost_types::Duration { seconds: 60, nanos: 0 });
    UpdateConfig { parallelism: 1, delay: long, monitor: long, ..quick(action) }
}

/// All slots at once.
fn quick(action: FailureAction) -> UpdateConfig {
    UpdateConfig {
        parallelism: 0,
        delay: None,
        failure_action: action.into(),
        monitor: Some(prost_types::Duration { seconds: 1, nanos: 0 }),
        ..Default::default()
    }
}

/// Failed tasks are not replaced during the test.
fn rare_restarts() -> RestartPolicy {
    RestartPolicy {
        condition: RestartCondition::Any.into(),
        delay: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        ..Default::default()
    }
}
