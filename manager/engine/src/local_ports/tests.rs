//! Ports on loopback addresses, and the search for the tasks behind them.

use std::net::Ipv4Addr;

use serde_json::json;

use super::*;
use crate::local_engine::{systemd::Systemd, tests::FakeEngine};

#[tokio::test]
async fn only_a_port_that_cannot_be_opened_has_an_error_however_often_the_list_arrives() {
    // While this listener has the number, no other test can get it for all addresses.
    let other_program = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let taken = other_program.local_addr().unwrap();
    let ip = Ipv4Addr::new(127, rand::random_range(1..=254), rand::random(), 1);
    let free = format!("{ip}:{}", taken.port());
    let ports = [format!("{free}:80"), format!("{taken}:80"), "invalid".to_owned()];
    let of_web = |port| skep::LocalPort { service_id: "web".into(), port, error: String::new() };
    let wanted = LocalPorts { ports: ports.map(of_web).into() };
    let fake = FakeEngine::start(|_| json!([]));
    let mut listeners =
        Listeners { engine: fake.engine.clone(), open: BTreeMap::new(), tasks: JoinSet::new() };

    for _ in 0..2 {
        let states = listeners.update(&wanted).await;

        let has_error = Vec::from_iter(states.ports.iter().map(|port| !port.error.is_empty()));
        assert_eq!(has_error, [false, true, true], "{states:?}");
        assert_eq!(TcpListener::bind(&free).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}

#[tokio::test]
async fn traffic_goes_only_to_running_tasks_on_the_gateway_bridge() {
    let fake = FakeEngine::by_uri(|_, uri| match uri.path() {
        "/containers/json" => json!([{ "Id": "detached" }, { "Id": "ended" }, { "Id": "running" }]),
        "/networks/docker_gwbridge" => json!({ "Containers": {
            "ended": { "IPv4Address": "127.0.0.2/8" },
            "running": { "IPv4Address": "127.0.0.3/8" },
            "of-another-service": { "IPv4Address": "127.0.0.4/8" },
        } }),
        "/containers/ended/json" => json!({ "State": { "Pid": 0 } }),
        _ => json!({ "State": { "Pid": std::process::id() } }),
    });

    let addresses = Targets::new(fake.engine.clone(), "web").addresses().await;

    assert_eq!(addresses, [Ipv4Addr::new(127, 0, 0, 3)]);
}

#[tokio::test]
async fn a_visitor_does_not_start_a_stopped_engine() {
    let fake = FakeEngine::start(|_| json!([]));
    Systemd { is_engine_stopped: true, ..fake.systemd() }.install();

    Targets::new(fake.engine.clone(), "web").addresses().await;

    assert!(fake.requests.lock().is_empty());
}
