//! Deployments of users who are no administrators.

use skep_client::identity::Identity;
use skep_control::origin::Author;
use skep_deployer::references::container;
use skep_proto::{
    prost_types::Timestamp,
    skep::{DeploymentRequest, Grant, Role, StackPolicy, User, UserCredential},
    swarmkit::container_spec::PullOptions,
};

use super::world::*;

pub(super) async fn deployer(world: &World) -> Author {
    let digest = [7; 32];
    let credential = UserCredential {
        digest: digest.to_vec().into(),
        expires_at: Some(Timestamp { seconds: 4_000_000_000, nanos: 0 }),
        ..Default::default()
    };
    let user = User {
        name: "ci".into(),
        grants: vec![Grant::new(Role::Deployer, "shop")],
        credentials: vec![credential],
        created_at: None,
    };
    world.store.update(|tx| skep_records::save(tx, &user)).await.unwrap();
    Author(Identity::User { name: "ci".into(), digest })
}

pub async fn allow(world: &World, exceptions: &[&str]) {
    let exceptions = exceptions.iter().map(|text| text.to_string()).collect();
    let policy = StackPolicy { warnings: Vec::new(), stack: "shop".into(), exceptions };
    world.store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_refusal_names_all_missing_exceptions() {
    let world = World::new().await;
    let request = shop([
        service("shop_a", "app:1"),
        service("shop_b", "app:1").port(80).global(),
        service("shop_c", "app:1").port(81).global(),
    ]);
    let refusal = world.deployer.submit(deployer(&world).await, request).await.unwrap_err();
    assert_eq!(
        refusal.message(),
        "service shop_b: publishing port 80 is not allowed; a global mode is not allowed; \
         service shop_c: publishing port 81 is not allowed; \
         an administrator can run 'skep stack allow shop port=80 placement port=81'"
    );
    assert!(world.specs().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_exception_that_is_removed_after_the_plan_fails_the_deployment() {
    let mut world = World::without_controller().await;
    allow(&world, &["port=80"]).await;
    let request = shop([service("shop_web", "app:1").port(80)]);
    let plan = world.deployer.submit(deployer(&world).await, request).await.unwrap();
    allow(&world, &[]).await;
    world.start_controller();
    let error = world.outcome(plan.deployment.unwrap()).await.error;
    assert!(error.contains("publishing port 80 is not allowed"), "{error}");
    assert!(world.specs().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_private_image_of_another_stack_needs_the_same_login() {
    let pulled = |name, auth: &str| {
        let options = PullOptions { registry_auth: auth.into() };
        service(name, "registry.invalid/app:1")
            .with_task(|task| container(task).unwrap().pull_options = Some(options))
    };
    let world = World::new().await;
    world
        .succeed(&DeploymentRequest { stack: "other".into(), ..shop([pulled("other_app", "one")]) })
        .await;
    let ci = deployer(&world).await;
    let refusal =
        world.deployer.submit(ci.clone(), shop([pulled("shop_app", "two")])).await.unwrap_err();
    assert!(refusal.message().ends_with("allow shop image=registry.invalid/app'"), "{refusal}");
    let plan = world.deployer.submit(ci, shop([pulled("shop_app", "one")])).await.unwrap();
    assert_eq!(world.outcome(plan.deployment.unwrap()).await.error, "");
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_changes_nothing_keeps_its_author() {
    let world = World::new().await;
    let request = shop([service("shop_web", "app:1")]);
    let plan = world.deployer.submit(deployer(&world).await, request.clone()).await.unwrap();
    world.outcome(plan.deployment.unwrap()).await;
    assert_eq!(world.succeed(&request).await.author, "ci");
}
