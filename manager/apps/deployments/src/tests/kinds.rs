//! Compose projects: their kind, and their data groups.

use skep_deployer::references::container;
use skep_objects::{
    labels::{COMPOSE, DATA_GROUP, STICKY},
    task::is_alive,
};
use skep_placement::{copies, pins};
use skep_proto::{
    skep::{DependencyCondition, DeploymentRequest},
    swarmkit::{Mount, Node, Task, mount},
};

use super::{deployers::deployer, world::*};

fn of_project(name: &str, labels: &[(&str, &str)]) -> Wanted {
    service(name, "app:1").with(|spec| {
        let all = labels.iter().chain(&[(COMPOSE, "true")]);
        let all = all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        spec.annotations.get_or_insert_default().labels.extend(all);
    })
}

fn member(name: &str, volume: &str) -> Wanted {
    let (r#type, target) = (mount::Type::Volume.into(), "/data".into());
    let mount = Mount { r#type, source: volume.into(), target, ..Default::default() };
    of_project(name, &[(DATA_GROUP, "files"), (STICKY, "true")])
        .with_task(|task| container(task).unwrap().mounts.push(mount))
}

/// Records a volume on the node with this index, and returns that node.
async fn put_volume(world: &World, name: &str, index: usize) -> String {
    let node_id = world.store.view().all::<Node>().nth(index).unwrap().id.clone();
    world.store.update(|tx| copies::record(tx, name, &node_id)).await.unwrap();
    node_id
}

async fn refusal(world: &World, request: DeploymentRequest) -> String {
    let refused = world.deployer.submit(deployer(world).await, request).await;
    refused.unwrap_err().message().to_owned()
}

#[tokio::test(start_paused = true)]
async fn the_other_kind_needs_a_conversion_and_a_rollback_warns() {
    let world = World::new().await;
    let (plain, project) =
        (|| shop([service("shop_a", "app:1")]), || shop([of_project("shop_a", &[])]));
    world.succeed(&plain()).await;
    assert!(refusal(&world, project()).await.contains("was deployed with 'stack deploy'"));
    world.succeed(&DeploymentRequest { converts: true, ..project() }).await;
    world.succeed(&project()).await;
    assert!(refusal(&world, plain()).await.contains("add --convert"));
    let plan = world.deployer.plan(deployer(&world).await, rollback()).await.unwrap();
    assert!(plan.changes.warnings.concat().contains("converts the stack from 'skep up'"));
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_the_last_member_attracts_the_first() {
    for index in 0..2 {
        let world = World::new().await;
        let node_id = put_volume(&world, "shop_v2", index).await;
        let last = member("shop_b", "shop_v2").after("shop_a", DependencyCondition::Healthy, false);
        world.succeed(&shop([member("shop_a", "shop_v1"), last])).await;
        let view = world.store.view();
        assert!(view.all::<Task>().all(|task| !is_alive(task) || task.node_id == node_id));
    }
}

#[tokio::test(start_paused = true)]
async fn data_on_two_nodes_is_refused_and_foreign_data_is_not_located() {
    let world = World::new().await;
    for (name, index) in [("shop_v1", 0), ("shop_v2", 1), ("blog_data", 1)] {
        put_volume(&world, name, index).await;
    }
    let joining = |volume| shop([member("shop_a", "shop_v1"), member("shop_b", volume)]);
    assert!(refusal(&world, joining("shop_v2")).await.contains("skep volume move shop_v2 --to"));
    assert!(!refusal(&world, joining("blog_data")).await.contains("skep volume move"));
    assert!(world.specs().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_deployment_is_refused_until_a_data_group_service_restarts_on_its_volumes_node() {
    let world = World::new().await;
    let reader = || {
        member("shop_b", "shop_v1").with(|spec| {
            spec.annotations.get_or_insert_default().labels.insert(STICKY.into(), "false".into());
        })
    };
    world.succeed(&shop([reader()])).await;
    let pin = {
        let view = world.store.view();
        let used = &view.all::<Task>().next().unwrap().node_id;
        pins::new(&view, "shop_v1", &view.all::<Node>().find(|node| node.id != *used).unwrap().id)
    };
    world.store.update(|tx| pins::add(tx, &pin)).await.unwrap();
    let both = || shop([member("shop_a", "shop_v1"), reader()]);
    let said = refusal(&world, both()).await;
    assert!(said.contains("'skep service update --force shop_b'"), "{said}");

    let restart = |spec: &mut skep_proto::swarmkit::ServiceSpec| {
        spec.task.get_or_insert_default().force_update += 1;
    };
    world.change("shop_b", restart).await;
    tokio::time::sleep(std::time::Duration::from_secs(60)).await;
    world.succeed(&both()).await;
}
