//! Tests which deployments a stack keeps, and which one a rollback returns to.

use std::time::Duration;

use skep_control::control::{errors::ControlError, payload, service};
use skep_proto::{
    skep::{DeploymentRequest, StackFile},
    swarmkit::{Config, Resource, Secret, Service},
};
use tokio::time::sleep;

use super::{random::deploy_as_predicted, world::*};

fn version(image: &str) -> DeploymentRequest {
    shop([service("a", image)])
}

#[tokio::test(start_paused = true)]
async fn a_rollback_goes_to_the_last_deployment_that_worked() {
    let world = World::new().await;
    world.succeed(&version("app:1")).await;
    assert!(world.refusal(&rollback()).await.contains("no earlier deployment"));
    world.succeed(&version("app:2")).await;
    world.hotfix("a", "app:3").await;
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:2"], "a change by hand is undone");

    // A rollback skips a state that was found to be broken.
    world.hotfix("a", CRASHES).await;
    world.succeed(&version("app:4")).await;
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:2"]);

    for attempt in 0..15 {
        let broken = service("a", CRASHES)
            .with_task(|task| task.restart.get_or_insert_default().max_attempts = attempt + 1);
        assert_ne!(world.deploy(&shop([broken])).await.error, "");
    }
    assert_eq!(world.history().len(), 12, "ten, and the last two that worked");
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:2"]);
}

#[tokio::test(start_paused = true)]
async fn only_secrets_that_nothing_needs_are_removed_and_the_dry_run_lists_them() {
    let world = World::new().await;
    let mut removed = Vec::new();
    for data in 0..12 {
        let secrets = vec![secret("key", &data.to_string()), secret("unused", "same")];
        let request = shop_with(
            StackFile { secrets, ..Default::default() },
            [service("a", "app:1").secret("key")],
        );
        let changes =
            deploy_as_predicted(&world, &DeploymentRequest { prune: data % 2 == 0, ..request })
                .await;
        removed.extend(changes.into_iter().filter(|change| change.starts_with('-')));
    }
    assert!(removed.len() == 2 && removed[0] == "- secret key", "{removed:?}");
    let writes = skep_deployer::clear(&world.store.view(), "shop").unwrap();
    assert!(world.deployer.apply(&writes, &Default::default()).await.is_ok());
    let view = world.store.view();
    let of_history =
        view.all::<Resource>().filter(|stored| stored.kind.starts_with("skep.deployment"));
    assert_eq!((view.count::<Secret>(), view.count::<Config>(), of_history.count()), (2, 0, 0));
    assert!(world.named::<Secret>("unused").is_some());
}

#[tokio::test(start_paused = true)]
async fn the_leader_derives_no_slow_digest_of_a_secret() {
    let world = World::new().await;
    for data in ["one", "two"] {
        let file = StackFile { secrets: vec![secret("key", data)], ..Default::default() };
        world.succeed(&shop_with(file, [service("a", "app:1").secret("key")])).await;
    }
    let secrets = format!("{:?}", Vec::from_iter(world.store.view().all::<Secret>()));
    assert!(secrets.contains("key-") && !secrets.contains("fingerprint"), "{secrets}");
}

#[tokio::test(start_paused = true)]
async fn the_history_outlasts_its_configs_and_goes_with_the_stack() {
    let world = World::new().await;
    world.succeed(&version("app:1")).await;
    world.succeed(&version("app:2")).await;
    let remove = async |with_services: bool| {
        let view = world.store.view();
        let removal = world.store.update(|tx| {
            view.all::<Service>()
                .filter(|_| with_services)
                .try_for_each(|old| service::delete(tx, &old.id))?;
            view.all::<Config>().try_for_each(|old| payload::remove::<Config>(tx, &old.id))?;
            Ok::<_, ControlError>(())
        });
        removal.await.unwrap();
        sleep(Duration::from_secs(1)).await;
    };
    // As scripts do that remove all unused configs.
    remove(false).await;
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:1"]);
    // As `docker stack rm` does.
    remove(true).await;
    assert_eq!(world.store.view().count::<Resource>(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_no_deployment_knows_survives_a_rollback_and_a_cleared_history() {
    let world = World::new().await;
    world.succeed(&version("app:1")).await;
    world.succeed(&version("app:2")).await;
    // As an older command line leaves a secret that the file declares and no service uses.
    let unused = payload::new::<Secret>("unused".into(), &Some(secret("unused", "data"))).unwrap();
    world.store.update(|tx| tx.create(unused)).await.unwrap();
    deploy_as_predicted(&world, &rollback()).await;
    assert!(world.named::<Secret>("unused").is_some());
    let writes = skep_deployer::clear(&world.store.view(), "shop").unwrap();
    assert!(world.deployer.apply(&writes, &Default::default()).await.is_ok());
    assert!(world.named::<Secret>("unused").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_fix_that_was_made_between_two_failed_deployments() {
    // The fix is for the broken service, or for the other one.
    for (fixed, expected) in [("a", ["fix", "app:1"]), ("b", ["app:1", "fix"])] {
        let world = World::new().await;
        let stack = |image| shop([service("a", image), service("b", "app:1")]);
        world.succeed(&stack("app:1")).await;
        assert_ne!(world.deploy(&stack(CRASHES)).await.error, "");
        world.hotfix(fixed, "fix").await;
        assert_ne!(world.deploy(&stack(MISSING)).await.error, "");
        world.succeed(&rollback()).await;
        assert_eq!(world.images(), expected);
    }
}
