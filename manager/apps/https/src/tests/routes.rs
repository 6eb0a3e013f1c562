use skep_objects::service::readiness::{self, awaited_port};
use skep_proto::{
    leaving::LEAVING_LABEL,
    swarmkit::{ContainerSpec, Service, Task, TaskState, service_spec::Mode},
};
use skep_work::{Activity, failures};

use super::world::{World, pass, spec};
use crate::{
    site_checks::planned,
    sites::{container, is_proxy_service},
};

type Change = fn(&mut Task);

async fn servers(world: &World) -> Vec<String> {
    let file = world.file().await;
    let servers = file["http"]["services"]["skep-a_org"]["loadBalancer"]["servers"].as_array();
    servers
        .into_iter()
        .flatten()
        .map(|server| server["url"].as_str().unwrap().replace("http://10.0.0.", ""))
        .collect()
}

async fn update(world: &World, label: &str, image: &str) {
    let new = spec("web", &[label], ContainerSpec { image: image.into(), ..Default::default() });
    let change = |service: &mut Service| service.previous_spec = service.spec.replace(new);
    world.store.update(|tx| tx.modify::<Service>(&"web".parse().unwrap(), change)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn routes_follow_a_corrected_port_a_canary_and_draining() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=a.org"]).await;
    world.start_task("web", "inner", 5).await;
    assert_eq!(servers(&world).await, ["5:80"]);
    update(&world, "skep.https=a.org:81", "").await;
    assert_eq!(servers(&world).await, ["5:81"]);
    update(&world, "skep.https=a.org:82", "canary").await;
    world.start_task("web", "inner", 6).await;
    assert_eq!(servers(&world).await, ["5:81", "6:82"]);

    let leave = |task: &mut Task| {
        task.set_desired_state(TaskState::Shutdown);
        task.annotations.get_or_insert_default().labels.insert(LEAVING_LABEL.into(), "5s".into());
    };
    world.store.update(|tx| tx.modify::<Task>(&"5".parse().unwrap(), leave)).await.unwrap();
    assert_eq!(servers(&world).await, ["6:82"]);
    world.store.update(|tx| tx.remove::<Task>(&"6".parse().unwrap())).await.unwrap();
    assert_eq!(servers(&world).await, ["5:81"], "the last task serves until it stops");

    world.deploy("newer", &["skep.https=a.org"]).await;
    world.start_task("newer", "inner", 7).await;
    assert_eq!(servers(&world).await, ["7:80"], "the older service is stopping");
    world.start_task("web", "inner", 8).await;
    assert_eq!(servers(&world).await, ["8:82"]);
    world.assert_says("a.org", "the requests go to web, and none to newer");

    world.remove("proxy").await;
    assert!(world.list()[0].route_problems[0].contains("no proxy"));
}

#[tokio::test(start_paused = true)]
async fn own_routers_get_certificates_and_no_route_around_their_middlewares() {
    let world = World::new().await;
    let labels = [
        "skep.https=a.org",
        "traefik.http.routers.b.rule=Host(`B.org`) || Host(`{{ env }}`)",
        "traefik.http.routers.b.tls.certResolver=le",
        "traefik.http.routers.c.rule=Host(`c.org`)",
        "traefik.http.routers.c.tls.certresolver=dns",
        "traefik.http.routers.d.rule=Host(`d.org`)",
    ];
    world.deploy("web", &labels).await;
    pass(5).await;
    assert_eq!(
        Vec::from_iter(world.list().into_iter().map(|summary| summary.name)),
        ["a.org", "b.org"]
    );
    assert_eq!(world.served_chains().await.len(), 2);
    assert!(world.file().await["http"]["routers"]["skep-a_org"].is_null());
    world.assert_says("a.org", "also set traefik.http.services.NAME.loadbalancer.server.port");
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_rule_or_option_is_named() {
    let world = World::new().await;
    let port = "traefik.http.services.a.loadbalancer.server.port=80";
    world
        .deploy(
            "web",
            &["skep.https=a.org,b.org", "traefik.http.routers.a.rule=Host(`a.org`)", port],
        )
        .await;
    world.assert_says("b.org", "add Host(`b.org`) to the rule");
    let forget = |service: &mut Service| {
        let current = container(service.spec.as_ref().unwrap().task.as_deref()).unwrap().clone();
        service.spec = Some(spec(
            "proxy",
            &[],
            ContainerSpec { args: vec!["--providers.swarm".into()], ..current },
        ));
    };
    world.store.update(|tx| tx.modify::<Service>(&"proxy".parse().unwrap(), forget)).await.unwrap();
    world.assert_says("a.org", "give it --providers.file.directory");
}

#[tokio::test(start_paused = true)]
async fn a_failing_delivery_is_recorded_after_a_while_and_until_its_first_success() {
    failures::record_in_thread();
    let world = World::new().await;
    world.outside.state.lock().are_daemons_away = true;
    pass(10).await;
    assert_eq!(failures::current(), [], "nodes need time to find a new leader");
    pass(10).await;
    assert_eq!(failures::current().remove(0).activity, Activity::ProxyUpdates);
    world.outside.state.lock().are_daemons_away = false;
    pass(3).await;
    assert_eq!(failures::current(), []);
    assert!(world.outside.state.lock().daemons.contains_key("edge"));
}

#[tokio::test(start_paused = true)]
async fn the_names_of_running_services_are_checked() {
    let world = World::new().await;
    let rule = "traefik.http.routers.r.rule";
    let services = [
        ("web", vec!["skep.https=a.org".to_owned(), "skep.https-check=/up".to_owned()]),
        ("off", vec!["skep.https=b.org".to_owned(), "skep.https-check=off".to_owned()]),
        ("plain", vec![format!("{rule}=Host(`c.org`) || Host(`d.org`)")]),
        ("part", vec![format!("{rule}=Host(`e.org`) && PathPrefix(`/api`)")]),
    ];
    for (number, (id, labels)) in (5..).zip(&services) {
        world.deploy(id, &Vec::from_iter(labels.iter().map(String::as_str))).await;
        world.start_task(id, "inner", number).await;
    }
    world.deploy("stopped", &["skep.https=f.org"]).await;
    pass(600).await;
    let checks = || planned(&world.store.view(), crate::seconds(world.outside.clock.now())).checks;
    let before = checks();
    let shown = before.iter().map(|at| format!("{}{} {:?}", at.name, at.path, at.certificate()));
    assert_eq!(
        Vec::from_iter(shown),
        ["a.org/up Stored", "c.org/ OfResolver", "d.org/ OfResolver"]
    );

    world.start_task("web", "inner", 20).await;
    let after = checks();
    assert!(after[0] != before[0] && after[1] == before[1]);
}

#[tokio::test(start_paused = true)]
async fn no_request_goes_to_an_address_that_another_task_may_have() {
    let changes: [Change; 4] = [
        |task| task.status.as_mut().unwrap().set_state(TaskState::Failed),
        |task| task.set_desired_state(TaskState::Shutdown),
        |task| task.networks[0].network.as_mut().unwrap().id = "back".into(),
        |task| task.networks[0].network.as_mut().unwrap().id = "other".into(),
    ];
    for change in changes {
        let mut world = World::new().await;
        world.deploy("web", &["skep.https=a.org"]).await;
        world.start_task("web", "inner", 5).await;
        assert_eq!(servers(&world).await, ["5:80"]);
        world.store.update(|tx| tx.modify::<Task>(&"5".parse().unwrap(), change)).await.unwrap();
        world.change_leader();
        assert_eq!(servers(&world).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_task_gets_no_request_at_the_port_of_another_route() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=b.org:1,a.org:2/admin,a.org:3"]).await;
    world.start_task("web", "inner", 5).await;
    update(&world, "skep.https=a.org:4", "new").await;
    assert_eq!(servers(&world).await, ["5:3"]);
}

#[tokio::test(start_paused = true)]
async fn only_nodes_that_run_a_proxy_get_the_keys() {
    let changes: [(Change, bool); 3] = [
        (|_| {}, true),
        (|task| task.status.as_mut().unwrap().set_state(TaskState::Failed), false),
        (|task| task.spec = None, false),
    ];
    for (change, gets_keys) in changes {
        let mut world = World::new().await;
        world.start_task("proxy", "inner", 2).await;
        world.store.update(|tx| tx.modify::<Task>(&"2".parse().unwrap(), change)).await.unwrap();
        world.change_leader();
        world.outside.state.lock().daemons.clear();
        pass(5).await;
        assert_eq!(world.outside.state.lock().daemons.contains_key("inner"), gets_keys);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_is_no_proxy_but_a_service_whose_old_tasks_have_the_mount_is() {
    let view = World::new().await.store.view();
    let mut job = Service::clone(view.get_text::<Service>("proxy").unwrap());
    let updated = Service { spec: None, previous_spec: job.spec.clone(), ..job.clone() };
    assert!(is_proxy_service(&view, &updated));
    assert!(!is_proxy_service(&view, &Service { id: "idle".into(), ..updated }));
    job.spec.as_mut().unwrap().mode = Some(Mode::GlobalJob(Default::default()));
    assert!(!is_proxy_service(&view, &job));
}

#[tokio::test(start_paused = true)]
async fn a_new_task_gets_visitors_only_when_it_accepts_connections() {
    let mut world = World::new().await;
    world.deploy("web", &["skep.https=a.org"]).await;
    world.start_task("web", "inner", 5).await;
    let start = async |world: &World, number: u8| {
        world.start_task("web", "inner", number).await;
        let site = spec("web", &["skep.https=a.org"], ContainerSpec::default());
        let (id, mark) =
            (number.to_string().parse().unwrap(), |task: &mut Task| readiness::mark(task, &site));
        world.store.update(|tx| tx.modify::<Task>(&id, mark)).await.unwrap();
    };
    let close = |world: &World, numbers: &[u8]| {
        world.outside.state.lock().closed =
            numbers.iter().map(|number| format!("10.0.0.{number}:80")).collect();
    };
    start(&world, 6).await;
    assert_eq!(servers(&world).await, ["5:80"], "it may still crash");
    close(&world, &[6]);
    world.change_leader();
    pass(60).await;
    assert_eq!(servers(&world).await, ["5:80"]);
    let why = awaited_port(world.store.view().get_text::<Task>("6").unwrap()).unwrap().to_owned();
    assert!(why.contains("no connection on port 80"), "{why}");
    close(&world, &[]);
    pass(2).await;
    assert_eq!(servers(&world).await, ["5:80", "6:80"]);

    // Neither a site that is down already nor a silent daemon holds an update.
    close(&world, &[5, 6, 7]);
    start(&world, 7).await;
    assert_eq!(servers(&world).await.len(), 3);
    world.outside.state.lock().are_daemons_away = true;
    start(&world, 8).await;
    pass(15).await;
    assert_eq!(awaited_port(world.store.view().get_text::<Task>("8").unwrap()), None);
}
