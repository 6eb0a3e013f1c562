//! Ports that are open on one address only.

use skep_objects::{labels::LOCAL_PORTS, network::local_ports::PORTS_MAX};
use skep_proto::{skep::DeploymentRequest, swarmkit::Node};

use super::world::*;

const PORT: &str = "127.0.0.1:8080:80";

/// Returns a request that adds a service with these ports, and removes no other.
fn adding(name: &str, ports: &str) -> DeploymentRequest {
    let wanted = service(name, "app:1").with(|spec| {
        spec.annotations.get_or_insert_default().labels.insert(LOCAL_PORTS.into(), ports.into());
    });
    DeploymentRequest { prune: false, ..shop([wanted]) }
}

#[tokio::test(start_paused = true)]
async fn two_services_can_have_the_same_port_if_there_are_two_nodes() {
    let world = World::new().await;
    world.succeed(&adding("old", PORT)).await;

    let plan = world.deployer.plan(Default::default(), adding("new", PORT)).await;

    assert!(plan.is_ok(), "{:?}", plan.err());
}

#[tokio::test(start_paused = true)]
async fn on_one_node_a_port_is_refused_only_while_another_service_keeps_it() {
    let world = World::new().await;
    let second = "node2".parse().unwrap();
    world.store.update(|tx| tx.remove::<Node>(&second)).await.unwrap();
    world.succeed(&adding("old", PORT)).await;

    let refusal = world.refusal(&adding("new", PORT)).await;
    assert!(refusal.contains("old has the port 127.0.0.1:8080"), "{refusal}");

    for (case, request) in [
        ("the same service", adding("old", PORT)),
        ("another address", adding("new", "127.0.0.2:8080:80")),
        ("another protocol", adding("new", "127.0.0.1:8080:80/udp")),
        ("a renamed service", DeploymentRequest { prune: true, ..adding("new", PORT) }),
    ] {
        let plan = world.deployer.plan(Default::default(), request).await;
        assert!(plan.is_ok(), "{case}: {:?}", plan.err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_label_with_too_many_ports_is_refused() {
    let world = World::new().await;
    let with_ports = |count: usize| {
        let ports: Vec<_> = (1..=count).map(|port| format!("127.0.0.1:{port}:80")).collect();
        adding("web", &ports.join(","))
    };

    let refusal = world.refusal(&with_ports(PORTS_MAX + 1)).await;

    assert!(refusal.contains("write at most 1000 ports"), "{refusal}");
    assert!(world.deployer.plan(Default::default(), with_ports(PORTS_MAX)).await.is_ok());
}
