//! The warnings of plans that take a host name, a volume or updates away.

use skep_deployer::references::container;
use skep_objects::labels::{AUTO_UPDATE, HTTPS};
use skep_proto::{
    skep::DeploymentRequest,
    swarmkit::{Mount, mount},
};

use super::world::*;

fn site(name: &str, entries: &str) -> Wanted {
    service(name, "app:1").with(|spec| {
        spec.annotations.get_or_insert_default().labels.insert(HTTPS.into(), entries.into());
    })
}

fn database(source: &str, target: &str) -> Wanted {
    let volume = Mount {
        r#type: mount::Type::Volume.into(),
        source: source.into(),
        target: target.into(),
        ..Default::default()
    };
    service("db", "db:1").with_task(|task| container(task).unwrap().mounts.push(volume))
}

async fn losses(world: &World, request: DeploymentRequest) -> String {
    let mut found =
        world.deployer.plan(Default::default(), request).await.unwrap().changes.warnings;
    found.retain(|warning| warning.contains("no longer"));
    found.concat()
}

#[tokio::test(start_paused = true)]
async fn a_plan_names_the_addresses_that_no_service_has_afterwards() {
    let world = World::new().await;
    world.succeed(&shop([service("web", "app:1")])).await;
    world.succeed(&shop([site("web", "a.org, b.org")])).await;
    let lost = |names: &str| format!("visitors can no longer reach {names} after this change");
    for (request, expected) in [
        (rollback(), lost("a.org, b.org")),
        (shop([site("web", "a.org:8080")]), lost("b.org")),
        (shop([service("other", "app:1")]), lost("a.org, b.org")),
        (shop([site("renamed", "a.org, b.org")]), String::new()),
    ] {
        assert_eq!(losses(&world, request).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_names_the_volume_that_a_service_stops_using() {
    let world = World::new().await;
    world.succeed(&shop([database("data", "/data")])).await;
    assert_eq!(
        losses(&world, shop([database("pg", "/data")])).await,
        "service db starts with an empty volume at /data, unless pg exists; it no longer uses \
         volume data, whose data is neither copied nor deleted"
    );
    let removed = losses(&world, shop([service("db", "db:1")])).await;
    assert!(removed.starts_with("service db starts without its data at /data;"), "{removed}");
    assert_eq!(losses(&world, shop([database("data", "/elsewhere")])).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_plan_says_that_automatic_updates_end() {
    let world = World::new().await;
    let updated = || {
        service("web", "app:1").with(|spec| {
            spec.annotations
                .get_or_insert_default()
                .labels
                .insert(AUTO_UPDATE.into(), "true".into());
        })
    };
    world.succeed(&shop([updated()])).await;
    assert_eq!(losses(&world, shop([updated()])).await, "");
    let removed = losses(&world, shop([service("web", "app:1")])).await;
    assert!(removed.starts_with("service web no longer gets new images"), "{removed}");
}
