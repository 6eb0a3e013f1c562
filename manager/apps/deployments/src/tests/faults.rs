//! Controllers that stop at any write, and deployments that overlap.

use std::time::Duration;

use skep_deployer::{Controller, Now};
use skep_proto::skep::{DependencyCondition, DeploymentRequest, DeploymentState, StackFile};
use tokio::time::{Instant, sleep};

use super::world::*;

/// A database, its migration, and a web service. The versions swap two ports, rotate a secret and
/// rename a service.
fn revision(version: u32) -> DeploymentRequest {
    let image = format!("app:{version}");
    let services = [
        service("web", &image).port(8000 + version % 2).secret("key").after(
            "migrate",
            DependencyCondition::Completed,
            false,
        ),
        service("migrate", &format!("{EXITS}:{version}")).job().after(
            "db",
            DependencyCondition::Healthy,
            false,
        ),
        service("db", &image).port(8001 - version % 2),
        service(&format!("worker{version}"), &image),
    ];
    shop_with(StackFile { secrets: vec![secret("key", &image)], ..Default::default() }, services)
}

fn images(version: u32) -> Vec<String> {
    ["app", EXITS, "app", "app"].map(|name| format!("{name}:{version}")).into()
}

/// Runs a controller that makes one write at a time, as a command line does, and at most `count`.
/// Returns how many are left.
pub async fn run_for(world: &World, mut count: usize) -> usize {
    let mut controller = Controller::new("shop");
    loop {
        let now = Now { instant: Instant::now(), time: world.deployer.now() };
        let step =
            world.deployer.with_swarm(&world.store.view(), |swarm| controller.step(swarm, now));
        let Some(writes) = step.unwrap() else { return count };
        for write in writes.chunks(1) {
            if count == 0 {
                return 0;
            }
            count -= 1;
            if let Err(failed) = world.deployer.apply(write, &Default::default()).await {
                assert!(failed.is_transient(), "{}", failed.error);
                break;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_controller_continues_after_every_write_and_the_job_runs_once() {
    for count in 0.. {
        let mut world = World::without_controller().await;
        world.submit(&revision(1)).await;
        run_for(&world, usize::MAX).await;
        let deployment = world.submit(&revision(2)).await.deployment.unwrap();
        let has_ended = run_for(&world, count).await > 0;
        // The job may complete before the next leader is there.
        sleep(Duration::from_secs(count as u64 % 2 * 20)).await;
        world.start_controller();
        assert_eq!(world.outcome(deployment).await.error, "", "after {count} writes");
        assert_eq!(
            (world.images(), world.starts("migrate")),
            (images(2), 2),
            "after {count} writes"
        );
        if has_ended {
            assert!(count > 10, "{count}");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_can_be_repeated_after_each_of_its_writes() {
    for count in 0.. {
        let world = World::new().await;
        let writes = world.deployer.plan(Default::default(), revision(1)).await.unwrap().writes;
        let Some(made) = writes.get(..count) else { return assert!(count > 2) };
        assert!(world.deployer.apply(made, &Default::default()).await.is_ok());
        world.succeed(&revision(1)).await;
        assert_eq!(
            (world.history().len(), world.starts("migrate")),
            (1, 1),
            "after {count} writes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_stuck_deployment_gives_way_to_the_next_and_to_a_rollback() {
    let world = World::new().await;
    let stuck = shop([service("a", "app:2").constraint("node.labels.disk==ssd")]);
    let first = world.submit(&stuck).await.deployment.unwrap();
    let started = Instant::now();
    world.succeed(&shop([service("a", "app:1")])).await;
    assert!(started.elapsed() < Duration::from_secs(30));
    let error = world.outcome(first).await.error;
    assert!(
        error.starts_with(
            "deployment 2 has replaced it: service a: 0 out of 1 tasks: no suitable node"
        ),
        "{error}"
    );

    let third = world.submit(&stuck).await.deployment.unwrap();
    sleep(Duration::from_secs(1)).await;
    world.succeed(&rollback()).await;
    assert_eq!(world.outcome(third).await.state(), DeploymentState::Cancelled);
    assert_eq!(world.images(), ["app:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_deployment_changes_no_more_services() {
    let world = World::new().await;
    world.submit(&revision(1)).await;
    world.submit(&revision(2)).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(world.deployer.cancel("shop").await.unwrap(), [1, 2]);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.specs().into_keys().collect::<Vec<_>>(), ["db", "worker1"]);
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_has_rested_does_not_undo_later_changes() {
    let mut world = World::without_controller().await;
    world.submit(&shop([service("a", "app:1")])).await;
    run_for(&world, usize::MAX).await;
    let deployment = world.submit(&shop([service("a", "app:2")])).await.deployment.unwrap();
    sleep(Duration::from_secs(120)).await;
    world.hotfix("a", "app:3").await;
    world.start_controller();
    assert!(world.outcome(deployment).await.error.starts_with("service a was changed while"));
    assert_eq!(world.images(), ["app:3"]);
}

#[tokio::test(start_paused = true)]
async fn a_queued_deployment_keeps_the_digest_of_the_one_before_it() {
    let world = World::new().await;
    let pinned = |digit: &str| format!("app:latest@sha256:{}", digit.repeat(64));
    let stack = |image: &str| {
        shop([
            service("a", image),
            service("b", image).after("a", DependencyCondition::Healthy, false),
        ])
    };
    world.succeed(&stack(&pinned("1"))).await;
    world.submit(&stack(&pinned("2"))).await;
    world.succeed(&stack("app")).await;
    assert_eq!((world.images(), world.starts("b")), (vec![pinned("2"); 2], 2));
}

#[tokio::test(start_paused = true)]
async fn a_job_is_not_started_again_while_its_earlier_run_lasts() {
    let world = World::new().await;
    world.submit(&shop([service("job", "endless").job()])).await;
    sleep(Duration::from_secs(5)).await;
    world.deployer.cancel("shop").await.unwrap();
    let error = world.deploy(&shop([service("job", EXITS).job()])).await.error;
    assert!(error.contains("service job: waits for its earlier run"), "{error}");
    assert_eq!((world.images(), world.starts("job")), (vec!["endless".to_owned()], 1));
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn overlapping_deployments_take_turns() {
        let world = World::new().await;
        for pair in 0..100 {
            let first = world.submit(&revision(2 * pair)).await.deployment.unwrap();
            sleep(Duration::from_millis(u64::from(pair) * 70)).await;
            let second = world.submit(&revision(2 * pair + 1)).await.deployment.unwrap();
            assert_eq!(world.outcome(first).await.error, "");
            assert_eq!(world.outcome(second).await.error, "");
            assert_eq!(world.images(), images(2 * pair + 1));
        }
        assert_eq!(world.starts("migrate"), 200);
    }
}
