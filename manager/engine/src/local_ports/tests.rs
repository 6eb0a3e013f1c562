//! The parts that need no privileges. `manager/tests/docker` tests the rules in a real kernel.

use std::{io, net::Ipv4Addr};

use serde_json::json;
use skep_docker_client::typed;
use tokio::net::TcpListener;

use super::*;
use crate::local_engine::{systemd::Systemd, tests::FakeEngine};

/// Returns a list from the service, the port and the error of each entry.
fn list(entries: &[(&str, &str, &str)]) -> LocalPorts {
    let ports = entries.iter().map(|&(service_id, port, error)| skep::LocalPort {
        service_id: service_id.into(),
        port: port.into(),
        error: error.into(),
    });
    LocalPorts { ports: ports.collect() }
}

#[tokio::test]
async fn only_a_port_that_cannot_be_opened_has_an_error_however_often_the_list_arrives() {
    // While this listener has the number, no other test can get it for all addresses.
    let other_program = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let taken = other_program.local_addr().unwrap();
    let ip = Ipv4Addr::new(127, rand::random_range(1..=254), rand::random(), 1);
    let free = format!("{ip}:{}", taken.port());
    let ports = [format!("{free}:80"), format!("{taken}:80"), "invalid".to_owned()];
    let wanted = list(&ports.each_ref().map(|port| ("web", port.as_str(), "")));
    let fake = FakeEngine::start(|_| json!([]));
    let (mut sockets, found) = (Sockets::default(), Search::new(fake.engine.clone()).found());
    let mut errors = async |wanted: &LocalPorts| {
        let states = sockets.update(wanted, &found).await;
        Vec::from_iter(states.ports.iter().map(|port| !port.error.is_empty()))
    };

    for _ in 0..2 {
        assert_eq!(errors(&wanted).await, [false, true, true]);
        assert_eq!(TcpListener::bind(&free).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    // The service keeps its port, also if the other comes first and the target changes.
    for port in [&ports[0], &format!("{free}:81")] {
        let both = list(&[("copy", &ports[0], ""), ("web", port, "")]);
        assert_eq!(errors(&both).await, [true, false]);
    }
}

#[test]
fn after_a_restart_a_port_goes_to_the_service_that_had_it_or_waits_for_the_leader() {
    let (port, same, other) = ("127.0.0.1:8080:80", "127.0.0.1:8080:81", "127.0.0.1:9090:80");

    let known = stored::to_open(list(&[("copy", port, "in use"), ("live", same, "")]));
    let unknown = stored::to_open(list(&[("a", port, ""), ("b", same, ""), ("b", other, "")]));

    assert_eq!(known, list(&[("live", same, ""), ("copy", port, "")]));
    assert_eq!(unknown, list(&[("b", other, "")]));
}

#[test]
fn traffic_goes_to_the_ready_tasks_on_the_gateway_bridge_or_else_to_those_that_start() {
    let container = |id: &str, service: &str, status: &str| {
        let labels = json!({ "com.docker.swarm.service.id": service });
        json!({ "Id": id, "Status": status, "Labels": labels })
    };
    let listed = json!([
        container("detached", "web", "Up 1 hour"),
        container("old", "web", "Up 1 hour (healthy)"),
        container("new", "web", "Up 1 second (health: starting)"),
        container("first", "db", "Up 1 second (health: starting)"),
    ]);
    let bridge = json!({ "Containers": {
        "old": { "IPv4Address": "172.18.0.2/16" },
        "new": { "IPv4Address": "172.18.0.3/16" },
        "first": { "IPv4Address": "172.18.0.4/16" },
    } });

    let (listed, bridge) = (typed::<Vec<_>>(&listed), typed(&bridge));
    let of = |service| targets::candidates(service, &listed, &bridge);

    assert_eq!(of("web"), [("old", Ipv4Addr::new(172, 18, 0, 2))]);
    assert_eq!(of("db"), [("first", Ipv4Addr::new(172, 18, 0, 4))]);
}

#[tokio::test]
async fn a_search_does_not_start_a_stopped_engine() {
    let fake = FakeEngine::start(|_| json!([]));
    Systemd { is_engine_stopped: true, ..fake.systemd() }.install();

    let wanted = list(&[("web", "127.0.0.1:8080:80", "")]);
    assert!(!Search::new(fake.engine.clone()).update(&wanted).await);

    assert!(fake.requests.lock().is_empty());
}
