//! Random objects of a swarm, for seeds.

use prost::Message;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_proto::swarmkit::{
    Annotations, Cluster, ClusterSpec, Node, Service, ServiceSpec, StoreSnapshot, Task,
};
use skep_testkit::messages::{filled, random, read};

/// A message of SwarmKit's protocol with random fields.
pub fn random<M: Message + Default>(name: &str, seed: u64) -> M {
    read(&random::message(&mut StdRng::seed_from_u64(seed), &filled::message(name)))
}

/// A cluster with a node, a service and a task.
pub fn swarm(seed: u64) -> StoreSnapshot {
    let id = |letter: &str| letter.repeat(25);
    let annotations = |name: &str| Some(Annotations { name: name.into(), ..Default::default() });
    let cluster =
        ClusterSpec { annotations: annotations("default"), ..random("ClusterSpec", seed) };
    let spec = ServiceSpec { annotations: annotations("web"), ..random("ServiceSpec", seed) };
    StoreSnapshot {
        clusters: vec![Cluster { id: id("c"), spec: Some(cluster), ..Default::default() }],
        nodes: vec![Node {
            id: id("n"),
            spec: Some(random("NodeSpec", seed)),
            ..Default::default()
        }],
        tasks: vec![Task {
            id: id("t"),
            service_id: id("s"),
            node_id: id("n"),
            slot: 1,
            spec: spec.task.clone(),
            ..Default::default()
        }],
        services: vec![Service { id: id("s"), spec: Some(spec), ..Default::default() }],
        ..Default::default()
    }
}
