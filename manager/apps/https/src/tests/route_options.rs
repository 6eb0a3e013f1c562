//! Paths, redirects and protection in the proxy's file, and the problems of routes.

use serde_json::{Value, json};
use skep_proto::swarmkit::{Annotations, Driver, Secret, SecretSpec};

use super::world::{World, pass};
use crate::{route_problems, site_checks::planned};

const USER: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

/// A running service for each name, whose labels are separated by `;`.
async fn world_with(services: &[(&str, &str)]) -> World {
    let world = World::new().await;
    for (number, (id, labels)) in (5..).zip(services) {
        world.deploy(id, &Vec::from_iter(labels.split(';'))).await;
        world.start_task(id, "inner", number).await;
    }
    world
}

async fn create_secret(world: &World, data: &'static str, driver: Option<Driver>) {
    let annotations = Some(Annotations { name: "users".into(), ..Default::default() });
    let spec = Some(SecretSpec { annotations, data: data.into(), driver, ..Default::default() });
    let secret = Secret { id: "users".into(), spec, ..Default::default() };
    world.store.update(|tx| tx.create(secret)).await.unwrap();
}

fn problems(world: &World) -> String {
    let view = world.store.view();
    Vec::from_iter(route_problems::all(&view).into_iter().map(|problem| problem.text)).join("\n")
}

fn checks(world: &World) -> Vec<String> {
    let checks = planned(&world.store.view(), 0).checks.into_iter();
    checks
        .map(|at| format!("{} {}{} {:?}", at.service_id, at.name, at.path, at.task_addresses))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn each_option_is_in_the_file() {
    let api = "skep.https=a.org:81/api;skep.https-strip=true;skep.https-password=users;\
        skep.https-allow=10.1.0.0/16;skep.https-sticky=true;skep.https-backend=h2c";
    let world = world_with(&[
        ("api", api),
        ("web", "skep.https=a.org;skep.https-redirect=www.a.org=a.org"),
    ])
    .await;
    create_secret(&world, USER, None).await;
    pass(5).await;

    let http = world.file().await["http"].take();
    for (pointer, expected) in [
        ("/routers/skep-a_org/priority", json!(2)),
        ("/routers/skep-a_org/middlewares", json!(["skep-retry"])),
        ("/routers/skep-a_org__api/priority", json!(3)),
        (
            "/routers/skep-a_org__api/rule",
            json!("Host(`a.org`) && (Path(`/api`) || PathPrefix(`/api/`))"),
        ),
        (
            "/routers/skep-a_org__api/middlewares",
            json!(["skep-allow-api", "skep-password-api", "skep-a_org__api-strip", "skep-retry"]),
        ),
        ("/middlewares/skep-allow-api/ipAllowList", json!({ "sourceRange": ["10.1.0.0/16"] })),
        ("/middlewares/skep-password-api/basicAuth/users", json!([USER])),
        ("/middlewares/skep-a_org__api-strip/stripPrefix/prefixes", json!(["/api"])),
        ("/services/skep-a_org__api/loadBalancer/servers/0/url", json!("h2c://10.0.0.5:81")),
        ("/services/skep-a_org__api/loadBalancer/sticky/cookie/secure", json!(true)),
        ("/routers/skep-www_a_org/middlewares", json!(["skep-www_a_org-redirect"])),
        (
            "/middlewares/skep-www_a_org-redirect/redirectRegex/replacement",
            json!("https://a.org/${1}"),
        ),
    ] {
        assert_eq!(http.pointer(pointer), Some(&expected), "{pointer}");
    }

    let listed = world.list();
    let owners = Vec::from_iter(listed.iter().map(|at| (&*at.name, &*at.service_name)));
    assert_eq!(owners, [("a.org", "web"), ("www.a.org", "web")]);
    assert!(listed.iter().all(|summary| summary.problem_text().is_empty()));
    assert_eq!((world.served_chains().await.len(), problems(&world)), (2, String::new()));
    assert_eq!(checks(&world), [r#"api a.org/api/ ["10.0.0.5:81"]"#, "web a.org/ []"]);
}

#[tokio::test(start_paused = true)]
async fn paths_that_differ_get_their_own_routers_also_without_a_task() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=a.org/a/b,a.org/a__b,a.org/a.b,a.org/a_2eb,a.org/A/b"]).await;
    let file = world.file().await;
    let mut routers = file["http"]["routers"].as_object().unwrap().clone();
    routers.retain(|id, _| id.starts_with("skep-a_org"));
    assert_eq!(routers.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_route_whose_protection_cannot_be_read_refuses_everybody() {
    let driver = Some(Driver { name: "vault".into(), ..Default::default() });
    for (label, secret, why) in [
        ("skep.https-password=users", None, "does not exist"),
        ("skep.https-password=users", Some(("ann:{{ hunter2 }}", None)), "line 1"),
        ("skep.https-password=users", Some((USER, driver)), "has a driver"),
        ("skep.https-allow=office", None, "not an address"),
    ] {
        let labels = format!("skep.https=a.org/api;{label}");
        let world = world_with(&[("api", &labels), ("web", "skep.https=a.org")]).await;
        if let Some((data, driver)) = secret {
            create_secret(&world, data, driver).await;
        }
        let http = world.file().await["http"].take();
        assert_eq!(http["routers"]["skep-a_org__api"]["service"], "skep-a_org__api");
        assert_eq!(http["services"]["skep-a_org__api"]["loadBalancer"]["servers"], Value::Null);
        let text = problems(&world);
        assert!(text.contains("refuses all requests") && text.contains(why), "{text}");
        assert_eq!(checks(&world), ["web a.org/ []"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_service_never_stands_in_for_a_protected_one() {
    let world = world_with(&[("old", "skep.https=a.org")]).await;
    world.deploy("new", &["skep.https=a.org/", "skep.https-allow=::1"]).await;
    pass(5).await;
    let http = world.file().await["http"].take();
    assert_eq!(http["routers"]["skep-a_org"]["middlewares"][0], "skep-allow-new");
    assert_eq!(http["services"]["skep-a_org"]["loadBalancer"]["servers"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_delivered_nothing_confirms_nothing() {
    let world = world_with(&[("web", "skep.https=a.org")]).await;
    pass(60).await;
    let leader = world.https();
    assert!(leader.confirm_delivery().await[0].contains("has not confirmed its routes"));
    let loops = tokio::spawn(leader.clone().run());
    pass(10).await;
    assert_eq!(leader.confirm_delivery().await, [""; 0]);
    loops.abort();
}

#[tokio::test(start_paused = true)]
async fn a_check_goes_only_where_its_service_gets_it() {
    let world = world_with(&[
        ("web", "skep.https=a.org;skep.https-check=/api/up"),
        ("api", "skep.https=a.org/api;skep.https-check=/up"),
        ("docs", "skep.https=a.org/docs;skep.https-check=/docs?up"),
        ("hidden", "skep.https=a.org/old/x"),
        ("old", "traefik.http.routers.old.rule=Host(`a.org`) && PathPrefix(`/old`);traefik.http.routers.old.tls=true"),
    ])
    .await;
    assert_eq!(checks(&world), ["api a.org/api/up []", "docs a.org/docs?up []"]);
}

#[tokio::test(start_paused = true)]
async fn a_router_that_takes_all_requests_of_another_route_is_named() {
    let www = "@web.tls=true;@web.rule=Host(`two.example.org`) || Host(`www.two.example.org`)";
    let api = "@api.tls=true;@api.rule=Host(`two.example.org`) && PathPrefix(`/api`)";
    let with = |labels: &str, more: &str| format!("{labels};{more}");
    for (web, api, expected) in [
        (www.to_owned(), api.to_owned(), "set traefik.http.routers.api.priority=55"),
        (www.to_owned(), with(api, "@api.priority=55"), ""),
        (with(www, "@web.priority=1"), api.to_owned(), ""),
        (with(www, "traefik.enable=false"), api.to_owned(), ""),
        (with(www, "@web.entrypoints=inner"), with(api, "@api.entrypoints=https"), ""),
        (www.replace("tls=true", "tls=false"), api.to_owned(), ""),
        (www.replace("||", "&& Method(`PUT`) ||"), api.to_owned(), ""),
        ("@web.tls=true;@web.rule=Host(`two.example.org`)".to_owned(), api.to_owned(), ""),
        (www.to_owned(), "skep.https=two.example.org/api".to_owned(), "routers.web.priority=1"),
        (with(www, "@web.priority=1"), "skep.https=two.example.org/api".to_owned(), ""),
        (with(www, "@web.priority=900"), "skep.https=two.example.org".to_owned(), ""),
        ("skep.https=two.example.org".to_owned(), api.to_owned(), ""),
        ("skep.https=a.org/x".to_owned(), "skep.https=a.org/x".to_owned(), "has that path too"),
    ] {
        let [web, api] = [web, api].map(|labels| labels.replace('@', "traefik.http.routers."));
        let text = problems(&world_with(&[("web", &web), ("api", &api)]).await);
        let is_right = text.contains(expected) && text.is_empty() == expected.is_empty();
        assert!(is_right, "{web} {api}: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_has_the_protection_of_its_name_unless_it_has_its_own() {
    let protected = "skep.https=a.org;skep.https-allow=10.1.0.0/16";
    for (web, api, first_middleware) in [
        (protected, "skep.https=a.org/api", "skep-allow-web"),
        (protected, "skep.https=a.org/api;skep.https-allow=0.0.0.0/0,::/0", "skep-allow-api"),
        ("skep.https=b.org;skep.https-allow=10.1.0.0/16", "skep.https=a.org/api", "skep-retry"),
        ("skep.https=a.org", "skep.https=a.org/api", "skep-retry"),
    ] {
        let world = world_with(&[("web", web), ("api", api)]).await;
        pass(5).await;

        let router = world.file().await["http"]["routers"]["skep-a_org__api"].take();
        assert_eq!(router["middlewares"][0], first_middleware, "{web}, {api}");
        assert_eq!(problems(&world), "");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redirect_does_not_take_the_name_of_a_protected_service() {
    for id in ["a", "z"] {
        let world = world_with(&[
            (id, "skep.https=b.org;skep.https-redirect=a.org=b.org"),
            ("web", "skep.https=a.org;skep.https-allow=::1"),
        ])
        .await;
        let http = world.file().await["http"].take();
        assert_eq!(http["routers"]["skep-a_org"]["middlewares"][0], "skep-allow-web");
        assert!(http["middlewares"]["skep-a_org-redirect"].is_null());
    }
}

#[tokio::test(start_paused = true)]
async fn a_router_that_bypasses_a_protection_is_a_problem() {
    let labels = "skep.https=a.org;skep.https-allow=::1;traefik.http.routers.a.rule=Host(`a.org`)";
    let world = world_with(&[("web", labels)]).await;
    assert_eq!(route_problems::all(&world.store.view())[0].kind, route_problems::Kind::Bypassed);
}

#[tokio::test(start_paused = true)]
async fn a_protection_that_has_not_reached_the_proxy_is_not_confirmed() {
    let world = world_with(&[("old", "skep.https=a.org")]).await;
    let leader = world.https();
    pass(60).await;
    tokio::spawn(leader.clone().run());
    pass(10).await;
    world.outside.state.lock().are_daemons_away = true;
    world.deploy("new", &["skep.https=a.org/", "skep.https-allow=::1"]).await;
    assert_eq!(leader.confirm_delivery().await.len(), 1);
    world.outside.state.lock().are_daemons_away = false;
    assert_eq!(leader.confirm_delivery().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_service_with_a_further_name_does_not_replace_a_protected_route() {
    let world = world_with(&[
        ("api", "skep.https=a.org;skep.https-allow=::1"),
        ("web", "skep.https=a.org,b.org"),
    ])
    .await;
    assert_eq!(
        world.file().await["http"]["routers"]["skep-a_org"]["middlewares"][0],
        "skep-allow-api"
    );
}

#[tokio::test(start_paused = true)]
async fn a_path_exposes_the_rest_of_its_service_only_on_request() {
    let world = world_with(&[("web", "skep.https=a.org/public")]).await;
    assert_eq!(
        world.file().await["http"]["routers"]["skep-a_org__public"]["middlewares"],
        json!(["skep-retry"])
    );
}

#[tokio::test(start_paused = true)]
async fn warnings_go_only_to_the_services_and_stacks_that_they_concern() {
    let world = world_with(&[
        ("web", "skep.https=a.org/x;com.docker.stack.namespace=shop"),
        ("www", "skep.https=a.org/x"),
    ])
    .await;
    for (service_id, stack, count) in
        [("www", "", 1), ("", "shop", 1), ("db", "", 0), ("", "blog", 0)]
    {
        let request = skep_proto::skep::ListCertificatesRequest {
            service_id: service_id.into(),
            stack: stack.into(),
            ..Default::default()
        };
        assert_eq!(
            route_problems::warnings(&world.store.view(), &request).len(),
            count,
            "{request:?}"
        );
    }
}
