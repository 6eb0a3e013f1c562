//! The Compose files that are kept with deployments.

use skep_deployer::{Write, files, history::DEPLOYMENTS_MAX};
use skep_proto::{
    skep::{DeploymentFiles, DeploymentRequest, ProjectFiles, ReusedPayloads, StackFile},
    swarmkit::Secret,
};

use super::world::*;

fn written(image: &str, text: &str) -> DeploymentRequest {
    let texts = [("compose.yaml".to_owned(), text.to_owned())].into();
    let files = Some(ProjectFiles { texts, ..Default::default() });
    DeploymentRequest { files, ..shop([service("a", image)]) }
}

/// The text of a deployment, or why there is none.
fn text(world: &World, number: u64) -> String {
    match files::get(&world.store.view(), "shop", number) {
        Ok(reply) => reply.files.unwrap().texts["compose.yaml"].clone(),
        Err(why) => why.to_string(),
    }
}

fn count(world: &World) -> usize {
    skep_records::list::<DeploymentFiles>(&world.store.view(), &[]).count()
}

#[tokio::test(start_paused = true)]
async fn files_follow_their_deployments_and_change_none() {
    let world = World::new().await;
    world.succeed(&written("app:1", "one")).await;
    let before = world.objects();
    assert_eq!(world.succeed(&written("app:1", "# one")).await.number, 1);
    assert!(world.objects() == before);
    world.succeed(&written("app:2", "two")).await;
    world.succeed(&rollback()).await;
    assert_eq!([0, 1, 2].map(|number| text(&world, number)), ["# one", "# one", "two"]);

    let has_changed = || files::get(&world.store.view(), "shop", 0).unwrap().has_changed_since;
    assert!(!has_changed());
    world.hotfix("a", "app:3").await;
    assert!(has_changed());

    world.succeed(&written("app:4", "four")).await;
    world.succeed(&shop([service("a", "app:4")])).await;
    assert!(text(&world, 0).contains("were not kept: it was made with another tool"));
    world.succeed(&written("app:5", &"#".repeat(files::FILES_BYTES_MAX))).await;
    assert!(text(&world, 0).ends_with("they have more than 256 KiB"));

    for version in 6..20 {
        world.succeed(&written(&format!("app:{version}"), "later")).await;
    }
    assert_eq!(count(&world), DEPLOYMENTS_MAX);
    let writes = skep_deployer::clear(&world.store.view(), "shop").unwrap();
    assert!(world.deployer.apply(&writes, &Default::default()).await.is_ok());
    assert_eq!(count(&world), 0);
}

#[tokio::test(start_paused = true)]
async fn files_of_a_deployment_that_an_older_leader_has_replaced_are_not_shown_and_are_removed() {
    let world = World::new().await;
    let mut deployment = world.succeed(&written("app:1", "one")).await;
    assert!(skep_deployer::remove_unused_parts(&world.store.view()).is_empty());
    deployment.submitted_at.as_mut().unwrap().seconds += 1;
    world.store.update(|tx| skep_records::save(tx, &deployment)).await.unwrap();
    assert!(text(&world, 0).contains("were not kept"));
    let writes = skep_deployer::remove_unused_parts(&world.store.view());
    assert!(matches!(writes[..], [Write::Resource(_)]));
}

#[tokio::test(start_paused = true)]
async fn a_reused_secret_has_the_data_of_the_named_deployment() {
    let world = World::new().await;
    let request = |name: &str, data: &str, deployment: Option<u64>| {
        let file = StackFile { secrets: vec![secret(name, data)], ..Default::default() };
        let reused = deployment.map(|deployment| ReusedPayloads {
            deployment,
            secrets: vec![name.into()],
            configs: Vec::new(),
        });
        DeploymentRequest { reused, ..shop_with(file, [service("a", "app:1").secret(name)]) }
    };
    world.succeed(&request("key", "one", None)).await;
    let first = world.specs();
    world.succeed(&request("key", "two", None)).await;
    world.succeed(&request("key", "", Some(1))).await;
    assert!(world.specs() == first);

    let spec = secret("foreign", "three");
    let foreign = Secret { id: "foreign".into(), spec: Some(spec), ..Default::default() };
    world.store.update(|tx| tx.create(foreign)).await.unwrap();
    let refusal = world.refusal(&request("foreign", "", Some(1))).await;
    assert!(refusal.contains("does not have secret foreign as deployment 1"), "{refusal}");
}
