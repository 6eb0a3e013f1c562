//! A dashboard under a host name.

use skep_proto::skep::{DashboardRoute, RemoveCertificateRequest, certificate_summary::Status};

use super::world::{World, pass};
use crate::{dashboards, requests};

const ID: &str = "skep_dashboard_swarm_a_org";

fn route(name: &str, address: &str) -> DashboardRoute {
    let pem = |word: &str| format!("-----BEGIN {word}-----\n");
    DashboardRoute {
        name: name.into(),
        address: address.into(),
        server_certificate: pem("SERVER"),
        client_certificate: pem("CLIENT"),
        client_key: pem("KEY"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_dashboard_gets_a_certificate_and_a_route_until_its_name_is_released() {
    let world = World::new().await;
    let mistyped = route("swram.a.org", "192.0.2.1:8377");
    for route in [mistyped, route("swarm.a.org", "192.0.2.1:8377")] {
        world.request(|tx| dashboards::set(tx, &route)).await.unwrap();
    }
    pass(120).await;
    let listed = world.list().into_iter().find(|it| it.name == "swarm.a.org").unwrap();
    assert_eq!((listed.status(), &*listed.service_name), (Status::Valid, "(dashboard)"));
    let file = world.file().await;
    let servers = &file["http"]["services"][ID]["loadBalancer"]["servers"];
    assert_eq!(servers[0]["url"], "https://192.0.2.1:8377");
    assert!(!file["http"].to_string().contains("swram"));

    let mut request = RemoveCertificateRequest { name: "swarm.a.org".into(), ..Default::default() };
    world.request(|tx| requests::remove(tx, &request)).await.unwrap_err();
    request.force = true;
    world.request(|tx| requests::remove(tx, &request)).await.unwrap();
    assert!(world.file().await["http"]["routers"][ID].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_name_of_a_service_and_text_that_traefik_would_execute_are_refused() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=a.org/api"]).await;
    let good = route("swarm.a.org", "192.0.2.1:8377");
    for (route, expected) in [
        (route("a.org", "192.0.2.1:8377"), "service web has the host name"),
        (route("a`.org", "192.0.2.1:8377"), "not a valid host name"),
        (route("swarm.a.org", "host:8377"), "IP:PORT"),
        (DashboardRoute { client_key: "-----BEGIN {{env}}".into(), ..good.clone() }, "PEM"),
        (DashboardRoute { client_key: "/etc/key".into(), ..good }, "PEM"),
    ] {
        let error = world.request(|tx| dashboards::set(tx, &route)).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_dashboard_takes_the_name_only_when_the_first_has_stopped() {
    let world = World::new().await;
    let https = world.https();
    let [first, second] = ["192.0.2.1:1", "192.0.2.2:1"].map(|addr| route("swarm.a.org", addr));
    let must_set = |route: &DashboardRoute| https.check_dashboard(route).unwrap().must_set;
    assert!(must_set(&first));
    world.request(|tx| dashboards::set(tx, &first)).await.unwrap();
    for _ in 0..10 {
        assert!(!must_set(&second) && !must_set(&first));
        pass(10).await;
    }
    assert!(must_set(&DashboardRoute { client_key: "restarted".into(), ..first.clone() }));
    pass(30).await;
    assert!(must_set(&second));
    world.request(|tx| dashboards::set(tx, &second)).await.unwrap();
    assert_eq!(https.check_dashboard(&first).unwrap().other_address, second.address);
}

#[tokio::test(start_paused = true)]
async fn a_dashboard_shares_its_name_with_no_router_or_path_in_any_spelling() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=b.org/api"]).await;
    world.deploy("api", &["traefik.http.routers.a.rule=Host(`c.org`)"]).await;
    for (name, is_free) in [("a.org", true), ("b.org", false), ("c.org", false)] {
        let route = route(name, "192.0.2.1:1");
        assert_eq!(world.https().check_dashboard(&route).is_ok(), is_free, "{name}");
        assert_eq!(
            world.request(|tx| dashboards::set(tx, &route)).await.is_ok(),
            is_free,
            "{name}"
        );
    }
    world.request(|tx| dashboards::set(tx, &route("B.org", "192.0.2.1:1"))).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_dashboard_leaves_the_routes_of_others() {
    let world = World::new().await;
    for route in [route("swarm.a.org", "192.0.2.2:1"), route("b.org", "192.0.2.1:1")] {
        world.request(|tx| dashboards::set(tx, &route)).await.unwrap();
    }
    assert!(world.file().await["http"]["routers"][ID].is_object());
}
