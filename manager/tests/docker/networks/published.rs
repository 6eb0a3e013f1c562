//! Published ports: in mode host, and in mode ingress.

use std::process::Command;

use skep_testkit::{command, docker_hosts::DockerHost};
use tokio::task::block_in_place;

use super::{web, web_with};
use crate::docker::{
    services::{scene::Scene, spec::global},
    support::http_get,
};

const PORT: u16 = 8085;
const INGRESS_PORT: u16 = 8086;
/// The ingress network of a new swarm.
const INGRESS_SUBNET: &str = "10.255.0.0/16";

/// The container is on a network of the swarm, and also reachable through the host's port.
pub async fn host_ports_are_reachable_from_outside(scene: &Scene, network: &str) {
    let spec = web("published", 3).network(network);
    let service = scene.create(&spec.host_port(PORT.into(), super::WEB_PORT.into())).await;
    assert_eq!(scene.wait_running(&service, 3).await, [1, 1, 1]);
    for place in scene.places(&service, network).await {
        scene
            .wait("the container to answer", async |_| {
                match http_get((place.engine.addr(), PORT).into()) {
                    Ok(answer) if answer.trim_end().ends_with(&place.says) => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
    }
    scene.remove_without_waiting(&service).await;
}

/// Engines accept the large ingress network, and each reaches all tasks in it. Here they cannot
/// spread connections over the tasks, which needs IPVS in the kernel. So the connections begin
/// where it would send them from.
pub async fn ingress_ports_lead_to_the_tasks_on_all_engines(scene: &Scene) {
    let ingress = scene.ingress().await;
    let subnets = ingress.ipam.iter().flat_map(|ipam| &ipam.configs).map(|config| &config.subnet);
    assert_eq!(subnets.collect::<Vec<_>>(), [INGRESS_SUBNET]);
    let spec =
        web_with(global("entrance")).ingress_port(INGRESS_PORT.into(), super::WEB_PORT.into());
    let service = scene.create(&spec).await;
    scene.wait_running(&service, 3).await;
    for place in scene.places(&service, &ingress.id).await {
        assert!(place.address.starts_with("10.255."), "{}", place.address);
        for engine in scene.engines() {
            scene
                .wait("the task to answer on the published port", async |_| {
                    match request(engine, &place.address)? {
                        answer if answer.trim_end().ends_with(&place.says) => Ok(()),
                        answer => Err(answer),
                    }
                })
                .await;
        }
    }
    scene.remove_without_waiting(&service).await;
}

/// The answer to a request that the engine sends to a task.
fn request(engine: &DockerHost, address: &str) -> Result<String, String> {
    let namespace = engine.ingress_namespace().ok_or("the engine does not run")?;
    let script = format!(r"printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 2 {address} {INGRESS_PORT}");
    let mut nsenter = Command::new("nsenter");
    nsenter.arg(format!("--net={}", namespace.display())).args(["busybox", "sh", "-c", &script]);
    block_in_place(|| command::run(&mut nsenter)).map_err(|error| error.to_string())
}
