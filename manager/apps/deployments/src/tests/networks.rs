//! Networks that change, and the proxy's networks for projects.

use std::{collections::BTreeSet, time::Duration};

use skep_deployer::names::STACK_LABEL;
use skep_objects::{
    labels::{COMPOSE, HTTPS},
    project_networks, proxy,
};
use skep_proto::{
    skep::{DeploymentRequest, StackFile},
    swarmkit::{Annotations, Network, NetworkAttachmentConfig, NetworkSpec},
};
use tokio::time::sleep;

use super::world::*;

fn labelled(wanted: Wanted, key: &str, value: &str) -> Wanted {
    wanted.with(|spec| {
        spec.annotations.get_or_insert_default().labels.insert(key.into(), value.into());
    })
}

fn on(wanted: Wanted, network: &str) -> Wanted {
    let config = NetworkAttachmentConfig { target: network.into(), ..Default::default() };
    wanted.with_task(|task| task.networks.push(config))
}

/// Returns a stack with `shop_db` on the network `shop_back`, and `shop_web` on none.
fn with_back(internal: bool, is_project: bool) -> DeploymentRequest {
    let back = NetworkSpec { annotations: of_shop("shop_back"), internal, ..Default::default() };
    let services = [on(service("shop_db", "v1"), "shop_back"), service("shop_web", "v1")];
    let marked = |wanted| if is_project { labelled(wanted, COMPOSE, "true") } else { wanted };
    shop_with(StackFile { networks: vec![back], ..Default::default() }, services.map(marked))
}

fn is_internal(world: &World) -> bool {
    world.named::<Network>("shop_back").unwrap().spec.as_ref().unwrap().internal
}

#[tokio::test(start_paused = true)]
async fn a_changed_network_is_replaced_whenever_the_leader_changes() {
    for millis in [0, 1, 20, 100, 300, 1000, 3000] {
        let mut world = World::new().await;
        world.succeed(&with_back(false, true)).await;

        let plan = world.submit(&with_back(true, true)).await;
        sleep(Duration::from_millis(millis)).await;
        world.restart_loops();
        world.start_controller();
        let outcome = world.outcome(plan.deployment.unwrap()).await;

        assert!(plan.warnings.concat().ends_with("or run again: shop_db"), "{millis}");
        assert_eq!(outcome.error, "", "{millis}");
        assert!(is_internal(&world), "{millis}");
        assert_eq!([world.starts("shop_db"), world.starts("shop_web")], [2, 1], "{millis}");

        let before = world.objects();
        world.succeed(&with_back(true, true)).await;
        assert_eq!(world.objects(), before, "{millis}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restriction_is_refused_if_the_network_cannot_be_replaced() {
    let world = World::new().await;
    world.succeed(&with_back(false, false)).await;
    assert!(world.refusal(&with_back(true, false)).await.contains("'skep stack rm shop'"));

    let world = World::new().await;
    world.succeed(&with_back(false, true)).await;
    world.succeed(&stack("blog", [], on(service("blog_web", "v1"), "shop_back"))).await;
    assert!(world.refusal(&with_back(true, true)).await.contains("another stack has a service"));
}

/// Returns a request for a stack with these networks and one service.
fn stack<const N: usize>(name: &str, networks: [&str; N], wanted: Wanted) -> DeploymentRequest {
    let network = |network: &str| {
        let labels = [(STACK_LABEL.to_owned(), name.to_owned())].into();
        let annotations = Annotations { name: network.into(), labels, ..Default::default() };
        NetworkSpec { annotations: Some(annotations), ..Default::default() }
    };
    let file = StackFile { networks: networks.map(network).into(), ..Default::default() };
    let request = shop_with(file, [labelled(wanted, STACK_LABEL, name)]);
    DeploymentRequest { stack: name.into(), ..request }
}

/// Returns a swarm whose proxy has two networks for projects.
async fn with_proxy() -> World {
    let world = World::new().await;
    let networks = [proxy::STACK, &project_networks::name(1), &project_networks::name(2)];
    let traefik = networks.iter().fold(service(proxy::SERVICE, "v1"), |it, name| on(it, name));
    world.succeed(&stack(proxy::STACK, networks, traefik)).await;
    world
}

fn site(stack: &str) -> Wanted {
    labelled(service(&format!("{stack}_web"), "v1"), HTTPS, &format!("{stack}.example.org"))
}

fn networks_of(world: &World, service: &str) -> Vec<String> {
    let task = world.specs().remove(service).unwrap().task.unwrap();
    task.networks.iter().map(|network| network.target.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_stack_with_a_site_gets_a_network_of_its_own_and_keeps_it() {
    let world = with_proxy().await;
    for name in ["blog", "wiki", "blog"] {
        world.succeed(&stack(name, [], site(name))).await;
    }
    let (of_blog, of_wiki) = (networks_of(&world, "blog_web"), networks_of(&world, "wiki_web"));
    let both = BTreeSet::from_iter([of_blog.clone(), of_wiki.clone()].concat());
    assert_eq!(both, [1, 2].map(project_networks::name).into());

    // `docker stack deploy` sends the networks of its file.
    world.change("blog_web", |spec| spec.task.as_mut().unwrap().networks.clear()).await;
    assert_eq!(networks_of(&world, "blog_web"), of_blog);
    assert_eq!([world.starts("blog_web"), world.starts(proxy::SERVICE)], [1, 1]);

    let intruder = stack("blog", [], on(site("blog"), &of_wiki[0]));
    assert!(world.refusal(&intruder).await.contains("belongs to another project"));
}

#[tokio::test(start_paused = true)]
async fn a_site_that_leaves_the_shared_network_is_named_and_no_rollback_returns_it() {
    let world = with_proxy().await;
    let of_project = || labelled(site("blog"), COMPOSE, "true");
    world.succeed(&stack("blog", [], on(of_project(), proxy::STACK))).await;
    assert_eq!(networks_of(&world, "blog_web"), [proxy::STACK]);

    let plan = world.submit(&stack("blog", [], of_project())).await;
    assert_eq!(plan.warnings, ["restarting blog_web on a network that other sites cannot reach"]);
    world.outcome(plan.deployment.unwrap()).await;
    let own = networks_of(&world, "blog_web");

    world.succeed(&DeploymentRequest { stack: "blog".into(), ..rollback() }).await;
    assert_eq!(networks_of(&world, "blog_web"), own);
}
