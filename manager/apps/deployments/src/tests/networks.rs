//! Networks that change, and the proxy's networks for projects.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use skep_deployer::names::STACK_LABEL;
use skep_objects::{
    https::{project_networks, proxy},
    labels::{COMPOSE, HTTPS},
    names,
    task::{containers, is_attachment},
};
use skep_proto::{
    skep::{
        DeploymentRequest, MachineRoutes, StackFile, deployment_request::Source,
        machine_routes::Route,
    },
    swarmkit::{
        Annotations, Network, NetworkAttachmentConfig, NetworkSpec, Node, Service, ServiceSpec,
        Task, TaskSpec, TaskState, node_status, task_spec::Runtime,
    },
};
use skep_records::machine_routes;
use skep_store::By;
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

#[tokio::test(start_paused = true)]
async fn a_project_replaces_its_network_only_if_it_would_work_differently() {
    let label: fn(&mut NetworkSpec) = |spec| {
        spec.annotations.get_or_insert_default().labels.insert("team".into(), "a".into());
    };
    for (case, change, is_replaced) in
        [("a label", label, false), ("attachable", |spec| spec.attachable = true, true)]
    {
        let world = World::new().await;
        let id = || world.named::<Network>("shop_back").unwrap().id.clone();
        let mut request = with_back(false, true);
        world.succeed(&request).await;
        let before = id();

        let Some(Source::File(file)) = &mut request.source else { panic!("no file") };
        change(&mut file.networks[0]);
        world.succeed(&request).await;

        assert_eq!(id() != before, is_replaced, "{case}");
        assert_eq!(world.starts("shop_db") > 1, is_replaced, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_project_does_not_replace_the_network_of_another_stack() {
    let world = World::new().await;
    world.succeed(&stack("blog", ["shop_back"], service("blog_web", "v1"))).await;

    let refusal = world.refusal(&with_back(true, true)).await;

    assert!(refusal.contains("it belongs to another stack"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_network_is_not_replaced_while_a_plain_container_is_on_it() {
    let world = World::new().await;
    world.succeed(&with_back(false, true)).await;
    let target = world.named::<Network>("shop_back").unwrap().id.clone();
    let spec = TaskSpec {
        runtime: Some(Runtime::Attachment(Default::default())),
        networks: vec![NetworkAttachmentConfig { target, ..Default::default() }],
        ..Default::default()
    };
    let (id, node_id) = ("attachment".into(), "node1".into());
    let mut task = Task { id, node_id, spec: Some(spec.into()), ..Default::default() };
    task.set_desired_state(TaskState::Running);
    task.status.get_or_insert_default().set_state(TaskState::Running);
    world.store.update(|tx| tx.create(task)).await.unwrap();

    let refusal = world.refusal(&with_back(true, true)).await;

    assert!(refusal.contains("a container that is no task is on it"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_network_is_not_replaced_while_a_node_with_one_of_its_tasks_is_down() {
    let world = World::new().await;
    world.succeed(&with_back(false, true)).await;
    let lose = |node: &mut Node| node.status.as_mut().unwrap().set_state(node_status::State::Down);
    for id in ["node1", "node2"].map(|id| id.parse().unwrap()) {
        world.store.update(|tx| tx.modify::<Node>(&id, lose)).await.unwrap();
    }

    let refusal = world.refusal(&with_back(true, true)).await;

    assert!(refusal.contains("a node with one of its tasks is down"), "{refusal}");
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

/// Returns a request for a proxy that has two networks for projects.
fn proxy_stack(image: &str) -> DeploymentRequest {
    let networks = [proxy::STACK, &project_networks::name(1), &project_networks::name(2)];
    let traefik = labelled(service(proxy::SERVICE, image), proxy::PROJECTS_LABEL, "2");
    let traefik = networks.iter().fold(traefik, |it, name| on(it, name));
    stack(proxy::STACK, networks, traefik)
}

/// Returns a swarm with that proxy.
async fn with_proxy() -> World {
    let world = World::new().await;
    world.succeed(&proxy_stack("v1")).await;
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

#[tokio::test(start_paused = true)]
async fn the_proxy_can_be_updated_while_projects_use_its_networks() {
    let world = with_proxy().await;
    world.succeed(&stack("blog", [], site("blog"))).await;

    world.succeed(&proxy_stack("v2")).await;

    assert_eq!([world.starts(proxy::SERVICE), world.starts("blog_web")], [2, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_service_without_a_site_joins_no_network_of_the_proxy() {
    let world = with_proxy().await;

    world.succeed(&stack("blog", [], service("blog_db", "v1"))).await;

    assert_eq!(networks_of(&world, "blog_db"), [""; 0]);
}

/// Returns a swarm in which the stack `blog` has a site, and is older than the proxy.
async fn with_site_before_proxy() -> World {
    let world = World::new().await;
    world.succeed(&stack("blog", [], site("blog"))).await;
    world.succeed(&proxy_stack("v1")).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_deployment_by_any_client_attaches_a_site_that_is_older_than_the_proxy() {
    for is_by_docker in [false, true] {
        let world = with_site_before_proxy().await;

        if is_by_docker {
            world.change("blog_web", |_| {}).await;
        } else {
            world.succeed(&stack("blog", [], site("blog"))).await;
        }

        assert_eq!(networks_of(&world, "blog_web").len(), 1, "{is_by_docker}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_label_does_not_restart_a_site_that_is_older_than_the_proxy() {
    let world = with_site_before_proxy().await;

    let label = |spec: &mut ServiceSpec| {
        spec.annotations.as_mut().unwrap().labels.insert("team".into(), "a".into());
    };
    world.change("blog_web", label).await;

    assert_eq!(networks_of(&world, "blog_web"), [""; 0]);
    assert_eq!(world.starts("blog_web"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_deployment_fails_if_no_daemon_can_connect_the_proxy_to_a_further_network() {
    let world = with_proxy().await;
    for name in ["blog", "wiki"] {
        world.succeed(&stack(name, [], site(name))).await;
    }

    let refusal = world.refusal(&stack("shop", [], site("shop"))).await;

    assert!(refusal.contains("'skep proxy enable --projects 8'"), "{refusal}");
}

/// Returns a swarm with the proxy whose leader adds networks, and whose machines have these routes.
async fn with_growing_pool(routes: &[&str]) -> World {
    let mut world = with_proxy().await;
    report_routes(&world, routes).await;
    let growth = skep_https::networks::run(world.store.clone());
    world.loops.spawn(growth);
    world
}

async fn report_routes(world: &World, routes: &[&str]) {
    let route = |subnet: &&str| Route { subnet: (*subnet).into(), ..Default::default() };
    let routes = Vec::from_iter(routes.iter().map(route));
    let written = world.store.update(|tx| {
        let ids = Vec::from_iter(tx.all::<Node>().map(|node| node.id.clone()));
        ids.into_iter().try_for_each(|node_id| {
            machine_routes::set(tx, &MachineRoutes { node_id, routes: routes.clone(), mtu: 0 })
        })
    });
    written.await.unwrap();
}

/// Checks that each site has a network of its own, which the running proxy is on. Returns the
/// numbers of the networks for projects, and of the proxy's attachments.
fn check_sites(world: &World, stacks: &[String]) -> (usize, usize) {
    let view = world.store.view();
    let service = containers::service(&view, proxy::SERVICE).unwrap();
    let running = containers::tasks_of(&view, service).find(|task| containers::is_running(task));
    let mut own = BTreeSet::new();
    for stack in stacks {
        let [name] = &networks_of(world, &format!("{stack}_web"))[..] else { panic!("{stack}") };
        let network = view.find_one::<Network>(By::Name(name.clone())).unwrap();
        assert!(project_networks::has_proxy_task(&view, network, running.unwrap()), "{stack}");
        assert!(own.insert(name.clone()), "{stack}");
    }
    let attachments = view.all::<Task>().filter(|task| is_attachment(task)).count();
    (project_networks::all(&view).len(), attachments)
}

#[tokio::test(start_paused = true)]
async fn the_proxy_gets_a_network_for_each_new_site_without_a_restart() {
    let world = with_growing_pool(&[]).await;
    let stacks = Vec::from_iter((0..20).map(|number| format!("site{number}")));
    for name in &stacks {
        world.succeed(&stack(name, [], site(name))).await;
    }
    assert_eq!(check_sites(&world, &stacks), (22, 20));
    assert_eq!(world.starts(proxy::SERVICE), 1);

    // The next proxy has the used networks from its start, and the others are removed.
    let (kept, removed) = stacks.split_at(5);
    for name in removed {
        let view = world.store.view();
        let id = containers::service(&view, &format!("{name}_web")).unwrap().id.parse().unwrap();
        world.store.update(|tx| tx.remove::<Service>(&id)).await.unwrap();
    }
    pass(60).await;
    world.succeed(&proxy_stack("v2")).await;
    pass(60).await;
    assert_eq!(check_sites(&world, kept), (7, 0));

    let spare = project_networks::name(7);
    let removal = world.store.update(|tx| skep_control::control::network::delete(tx, "", &spare));
    assert!(removal.await.unwrap_err().to_string().contains("in use by the proxy"));
}

#[tokio::test(start_paused = true)]
async fn first_deployments_at_the_same_time_get_different_networks() {
    let world = with_growing_pool(&[]).await;
    let stacks = Vec::from_iter((0..6).map(|number| format!("site{number}")));

    let requests = Vec::from_iter(stacks.iter().map(|name| stack(name, [], site(name))));
    join_all(requests.iter().map(|request| world.succeed(request))).await;

    check_sites(&world, &stacks);
}

#[tokio::test(start_paused = true)]
async fn networks_that_hide_a_route_get_no_site_and_a_deployment_of_the_proxy_replaces_them() {
    let world = with_growing_pool(&["10.0.0.0/16"]).await;
    let hiding = || {
        let view = world.store.view();
        let of_proxy = view.all::<Network>().filter(|it| proxy::is_network(names::network(it)));
        of_proxy.filter(|network| machine_routes::hides_route(&view, network)).count()
    };
    pass(1).await;
    world.succeed(&stack("blog", [], site("blog"))).await;
    let own = networks_of(&world, "blog_web");
    assert!(![1, 2].map(project_networks::name).contains(&own[0]), "{own:?}");
    assert_eq!((hiding(), world.starts(proxy::SERVICE)), (3, 1));

    world.succeed(&proxy_stack("v1")).await;

    assert_eq!((hiding(), world.starts("blog_web")), (0, 1));
    check_sites(&world, &["blog".to_owned()]);
}
