//! Tests which deployments are refused, and how the others end.

use std::time::Duration;

use skep_deployer::references::container;
use skep_objects::task::{is_alive, task_end};
use skep_proto::{
    skep::{
        DependencyCondition::{Completed, Started},
        DeploymentRequest, StackFile,
    },
    swarmkit::{
        Mount, Secret, Task, TaskState, TaskStatus, container_spec::PullOptions, mount,
        service_spec::Mode,
    },
};
use skep_store::{Object as _, Tx};
use tokio::time::{Instant, sleep};

use super::world::*;

const NOWHERE: &str = "node.labels.disk==ssd";

#[tokio::test(start_paused = true)]
async fn an_invalid_stack_changes_nothing() {
    let world = World::new().await;
    world
        .succeed(&DeploymentRequest {
            stack: "other".into(),
            ..shop([service("x", "app:1").port(80)])
        })
        .await;
    world.succeed(&shop([service("old", "app:1")])).await;
    let file = StackFile { secrets: vec![secret("key", "one")], ..Default::default() };
    for (invalid, why) in [
        (service("b", "app:1").constraint("nonsense"), "service b: "),
        (service("b", "app:1").port(80), "service b cannot publish port 80: service x uses it"),
        (service("b", "app:1").port(81), "services a and b both publish port 81"),
        (service("b", "app:1").secret("none"), "service b needs secret none"),
        (service("x", "app:1"), "service x exists and does not belong to stack shop"),
        (service("A", "app:1"), "services a and A have the same name"),
    ] {
        let refusal = world
            .refusal(&shop_with(file.clone(), [service("a", "app:1").port(81), invalid]))
            .await;
        assert!(refusal.starts_with(why), "{refusal}");
    }
    assert_eq!(world.history().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_cannot_succeed_ends_with_the_cause() {
    let after = |first: Wanted, condition| {
        shop([first, service("b", "app:1").after("a", condition, false)])
    };

    for (request, seconds, why) in [
        (
            after(service("a", CRASHES).job(), Completed),
            60..90,
            "service a: its tasks keep failing: exit status 1",
        ),
        (
            after(service("a", CRASHES).never_restarted(), Completed),
            10..20,
            "service a: 1 of 1 tasks ended",
        ),
        (
            after(service("a", "app:1").constraint(NOWHERE), Started),
            600..620,
            "no progress for 10m0s: service a: 0 out of 1 tasks: no suitable node",
        ),
    ] {
        let (world, started) = (World::new().await, Instant::now());
        let error = world.deploy(&request).await.error;
        assert!(
            error.starts_with(why)
                && error.ends_with("not deployed, because they wait for others: b"),
            "{error}"
        );
        assert!(seconds.contains(&started.elapsed().as_secs()), "{:?}: {error}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_service_is_watched_only_while_its_tasks_are_new_or_have_failed() {
    let world = World::new().await;
    let is_watched = async || {
        let started = Instant::now();
        world.succeed(&shop([service("a", "app:1")])).await;
        started.elapsed() >= Duration::from_secs(5)
    };
    let end_task = async |state: TaskState, message: &str| {
        let end = |tx: &mut Tx| {
            let mut task = Task::clone(tx.all::<Task>().find(|task| is_alive(task)).unwrap());
            let (state, timestamp) = (state.into(), Some(tx.now()));
            task.status =
                Some(TaskStatus { state, timestamp, err: message.into(), ..Default::default() });
            tx.update(task)
        };
        world.store.update(end).await.unwrap();
    };
    assert!(is_watched().await);
    sleep(Duration::from_secs(1)).await;
    assert!(!is_watched().await);

    end_task(TaskState::Shutdown, "").await;
    assert!(is_watched().await, "a new task");
    end_task(TaskState::Failed, "exit status 1").await;
    sleep(Duration::from_secs(60)).await;
    assert!(is_watched().await, "a slot with a recent failure");
}

#[tokio::test(start_paused = true)]
async fn a_revision_that_has_crashed_after_the_monitor_time_fails_when_it_is_deployed_again() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1")])).await;
    let revision = shop([service("a", CRASHES_LATER)]);
    world.succeed(&revision).await;
    sleep(Duration::from_secs(20)).await;
    let error = world.deploy(&revision).await.error;
    assert!(error.starts_with("service a: its tasks keep failing"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_longer_watch_after_a_crash_does_not_count_for_the_progress_deadline() {
    let world = World::new().await;
    let revision = shop([service("a", "app:1")]);
    world.succeed(&revision).await;
    sleep(Duration::from_secs(20)).await;
    let crash = |tx: &mut Tx| {
        let running = Task::clone(tx.all::<Task>().find(|task| is_alive(task)).unwrap());
        let (state, timestamp) = (TaskState::Failed.into(), Some(tx.now()));
        let status = Some(TaskStatus { state, timestamp, ..Default::default() });
        let mut failed = Task { status, ..running.clone() };
        task_end::record(&running, &mut failed, false);
        tx.update(failed)
    };
    world.store.update(crash).await.unwrap();
    let (started, progress_deadline) = (Instant::now(), Duration::from_secs(10).try_into().ok());
    world.succeed(&DeploymentRequest { progress_deadline, ..revision }).await;
    assert!(started.elapsed() >= Duration::from_secs(50), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_job_that_runs_has_no_deadline() {
    let world = World::new().await;
    let progress_deadline = Duration::from_secs(5).try_into().ok();
    world
        .submit(&DeploymentRequest { progress_deadline, ..shop([service("a", "app:1").job()]) })
        .await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!((world.history()[0].finished_at, world.starts("a")), (None, 1));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_exits_with_0_has_completed_and_runs_once_for_each_version() {
    let world = World::new().await;
    for (version, starts) in [(1, 1), (1, 1), (2, 2), (2, 2)] {
        let once = service("a", &format!("{EXITS}:{version}")).never_restarted();
        world.succeed(&shop([once, service("b", "app:1").after("a", Completed, false)])).await;
        assert_eq!((world.starts("a"), world.starts("b")), (starts, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn new_credentials_reach_the_services_but_start_nothing_and_are_not_kept() {
    let world = World::new().await;
    for token in ["first", "second"] {
        let options = Some(PullOptions { registry_auth: token.into() });
        let logged_in = |wanted: Wanted| {
            wanted.with_task(|task| container(task).unwrap().pull_options.clone_from(&options))
        };
        let deployment = world
            .succeed(&shop([service("a", "app:1"), service("job", EXITS).job()].map(logged_in)))
            .await;
        let mut task = world.specs().remove("a").unwrap().task.unwrap();
        assert_eq!(container(&mut task).unwrap().pull_options, options);
        assert_eq!((deployment.number, deployment.credentials), (1, Vec::new()));
        assert_eq!((world.starts("a"), world.starts("job")), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_optional_job_and_a_service_without_nodes_are_warnings() {
    let world = World::new().await;
    let request = shop([
        service("job", CRASHES).job().never_restarted(),
        service("a", "app:1").after("job", Completed, true),
        service("b", "app:1").after("a", Started, false),
        service("agent", "app:1").global().constraint(NOWHERE),
    ]);
    let warnings = world.succeed(&request).await.warnings;
    assert!(warnings[0].starts_with("optional service job: "), "{warnings:?}");
    assert!(warnings[1].starts_with("service agent has no tasks"), "{warnings:?}");
    world.succeed(&request).await;
    assert_eq!((world.starts("job"), world.starts("b")), (2, 1), "a failed job runs again");
}

#[tokio::test(start_paused = true)]
async fn a_change_by_somebody_else_is_not_reported_as_success() {
    let world = World::new().await;
    let deployment = world.submit(&shop([service("a", "app:1")])).await.deployment.unwrap();
    sleep(Duration::from_secs(1)).await;
    world.hotfix("a", "app:2").await;
    assert!(world.outcome(deployment).await.error.contains("somebody else has changed it"));

    let deployment = world.submit(&shop([service("job", CRASHES).job()])).await.deployment.unwrap();
    sleep(Duration::from_secs(1)).await;
    world.change("job", |spec| spec.mode = Some(Mode::ReplicatedJob(Default::default()))).await;
    assert!(world.outcome(deployment).await.error.contains("somebody else has changed it"));
}

#[tokio::test(start_paused = true)]
async fn an_update_that_may_leave_a_host_path_behind_is_a_warning() {
    let world = World::new().await;
    let volume = Mount {
        r#type: mount::Type::Bind.into(),
        source: "/srv/data".into(),
        target: "/data".into(),
        ..Default::default()
    };
    let db = |image| {
        service("db", image).with_task(|task| container(task).unwrap().mounts.push(volume.clone()))
    };
    world.succeed(&shop([db("db:1")])).await;
    // A service from an earlier release is not sticky by default.
    let mut earlier = skep_proto::swarmkit::Service::clone(&world.named("db").unwrap());
    let annotations = earlier.spec.as_mut().unwrap().annotations.as_mut().unwrap();
    annotations.labels.remove(skep_objects::labels::STICKY_BY_DEFAULT).unwrap();
    world.store.update(|tx| tx.update(earlier)).await.unwrap();

    let warnings = async |db| {
        world.deployer.plan(Default::default(), shop([db])).await.unwrap().changes.warnings.concat()
    };
    assert!(
        warnings(db("db:2")).await.starts_with("the new tasks of db may start on another node")
    );
    assert_eq!(
        warnings(db("db:1")).await + &warnings(db("db:2").constraint("node.hostname==node1")).await,
        ""
    );
}

#[tokio::test(start_paused = true)]
async fn a_secret_of_another_stack_is_shared_and_stays_with_it() {
    let world = World::new().await;
    let mut shared = secret("key", "one");
    shared
        .annotations
        .as_mut()
        .unwrap()
        .labels
        .values_mut()
        .for_each(|stack| *stack = "other".into());
    let file = |secret| StackFile { secrets: vec![secret], ..Default::default() };
    world
        .succeed(&DeploymentRequest { stack: "other".into(), ..shop_with(file(shared), []) })
        .await;
    let before = world.named::<Secret>("key").unwrap();
    for data in ["one", "two"] {
        world
            .succeed(&shop_with(file(secret("key", data)), [service("a", "app:1").secret("key")]))
            .await;
        assert_eq!(world.named::<Secret>("key").unwrap().annotations(), before.annotations());
    }
    assert_eq!(world.starts("a"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stack_that_is_being_planned_does_not_block_another() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1")])).await;
    let _planning = world.deployer.stacks.lock("other").await;
    world.succeed(&shop([service("a", "app:2")])).await;
    assert_eq!(world.images(), ["app:2"]);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_login_reaches_a_stuck_deployment() {
    let (world, wanted) = (World::new().await, || service("a", CRASHES));
    world.submit(&shop([wanted()])).await;
    sleep(Duration::from_secs(5)).await;
    let options = Some(PullOptions { registry_auth: "token".into() });
    let request = shop([
        wanted().with_task(|task| container(task).unwrap().pull_options.clone_from(&options))
    ]);
    world.submit(&request).await;
    world.submit(&request).await;
    sleep(Duration::from_secs(40)).await;
    let mut task = world.specs().remove("a").unwrap().task.unwrap();
    assert_eq!(container(&mut task).unwrap().pull_options, options);
    assert_eq!(world.history().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_leader_stops_polling_a_stack_whose_deployments_have_ended() {
    let world = World::new().await;
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    pass(10).await;
    let before = tasks();
    world.succeed(&shop([service("a", "app:1")])).await;
    pass(10).await;
    assert_eq!(tasks(), before);
}
