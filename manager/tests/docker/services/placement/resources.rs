//! Reservations of CPU, memory and generic resources.

use super::{rejected_by, said_by};
use crate::docker::{
    services::{
        scene::Scene,
        spec::{cpus, generic, memory, replicated},
    },
    support::{docker, node_of},
};

const TIB: i64 = 1 << 40;
const MIB: i64 = 1 << 20;

/// A reservation that is too large for every node keeps the task pending, with an explanation,
/// until it is reduced.
pub async fn are_set_aside(scene: &Scene) {
    let node = node_of(scene.manager(), scene.engine(0)).await.unwrap();
    let has = node.description.unwrap().resources.unwrap();
    let words = ["insufficient resources on 3 nodes", "3 nodes not available for new tasks"];

    let spec = replicated("big", 1).updated_at_once();
    let service = scene.create(&spec.clone().reserve(memory(1000 * TIB))).await;
    let placement = scene.wait_waiting(&service, 1, &words).await;
    let said = said_by(&placement, "resources");
    assert!(said.iter().any(|s| s.ends_with("memory free, 1000 TiB reserved")), "{said:?}");
    scene.update(&service, &spec.clone().reserve(memory(16 * MIB))).await;
    scene.wait_running(&service, 1).await;
    scene.remove_without_waiting(&service).await;

    // Each task needs more than half of a node.
    let service =
        scene.create(&spec.clone().replicas(4).reserve(cpus(has.nano_cpus * 6 / 10))).await;
    let placement = scene.wait_waiting(&service, 1, &words).await;
    assert_eq!(rejected_by(&placement, "resources"), 3);
    scene.update(&service, &spec.replicas(4).reserve(cpus(has.nano_cpus * 3 / 10))).await;
    let mut on_each = scene.wait_running(&service, 4).await;
    on_each.sort_unstable();
    assert_eq!(on_each, [1, 1, 2]);
    scene.remove_without_waiting(&service).await;
}

/// Countable resources are subtracted; named ones are assigned to one task each. Containers see
/// their resources.
pub async fn generic_resources_are_assigned(scene: &Scene) {
    let words = ["insufficient resources on 3 nodes", "3 nodes not available for new tasks"];
    let spec = replicated("trained", 3).reserve(generic("gpu", 1));
    let service = scene.create(&spec).await;
    let placement = scene.wait_waiting(&service, 1, &words).await;
    let said = said_by(&placement, "resources");
    assert!(said.contains(&"0 of gpu free, 1 reserved".to_owned()), "{said:?}");
    scene.update(&service, &spec.replicas(2)).await;
    assert_eq!(scene.wait_running(&service, 2).await, [2, 0, 0]);
    assert_eq!(given(scene, 0, &service, "GPU"), ["1", "1"]);
    scene.remove_without_waiting(&service).await;

    let spec = replicated("routed", 2).reserve(generic("fpga", 1));
    let service = scene.create(&spec).await;
    assert_eq!(scene.wait_running(&service, 2).await, [0, 2, 0]);
    assert_eq!(given(scene, 1, &service, "FPGA"), ["north", "south"]);
    // The resources of a dead container can be used again.
    scene.kill_one(scene.engine(1), &service).await;
    assert_eq!(given(scene, 1, &service, "FPGA"), ["north", "south"]);
    let both = spec.replicas(1).reserve(generic("fpga", 2));
    scene.update(&service, &both).await;
    assert_eq!(scene.wait_running(&service, 1).await, [0, 1, 0]);
    assert_eq!(given(scene, 1, &service, "FPGA"), ["north,south"]);
    scene.remove_without_waiting(&service).await;
}

/// The resources of a kind that the containers of a service on an engine were given.
fn given(scene: &Scene, engine: usize, service: &str, kind: &str) -> Vec<String> {
    let engine = scene.engine(engine);
    let name = format!("DOCKER_RESOURCE_{kind}=");
    let format = "{{range .Config.Env}}{{println .}}{{end}}";
    let resources = scene.containers(engine, service).unwrap().into_iter().map(|container| {
        let variables = docker(engine, &["inspect", "--format", format, &container]).unwrap();
        let value = variables.lines().find_map(|line| line.strip_prefix(&name));
        value.unwrap_or_else(|| panic!("no {name} in {variables}")).to_owned()
    });
    let mut resources: Vec<String> = resources.collect();
    resources.sort_unstable();
    resources
}
