//! Deployments of users who are no administrators.

use skep_client::identity::Identity;
use skep_proto::{
    prost_types::Timestamp,
    skep::{Grant, Role, StackPolicy, User, UserCredential},
};

use super::world::*;
use crate::request_path::Author;

async fn deployer(world: &World) -> Author {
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
    world.store.update(|tx| skep_resources::save(tx, &user)).await.unwrap();
    Author(Identity::User { name: "ci".into(), digest })
}

async fn allow(world: &World, exceptions: &[&str]) {
    let exceptions = exceptions.iter().map(|text| text.to_string()).collect();
    let policy = StackPolicy { stack: "shop".into(), exceptions };
    world.store.update(|tx| skep_resources::save(tx, &policy)).await.unwrap();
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
        "service shop_b: publishing port 80 is not allowed; an administrator can run 'skep stack allow shop port=80 placement port=81'"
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
