//! Swarms to check, built a node and a service at a time.

use std::time::{Duration, UNIX_EPOCH};

use skep_proto::swarmkit::{
    Annotations, Cluster, ClusterSpec, EngineDescription, ManagerStatus, Node, NodeDescription,
    NodeSpec, NodeStatus, Placement, Service, ServiceSpec, TaskSpec, node_status::State,
    raft_member_status::Reachability,
};

use crate::inventory::Inventory;

/// Seconds since 1970 at which the samples are looked at.
pub const NOW: u64 = 1_800_000_000;

/// A swarm of stock managers, with nothing in the way.
pub struct Sample(pub Inventory);

impl Default for Sample {
    fn default() -> Sample {
        Sample(Inventory {
            now: UNIX_EPOCH + Duration::from_secs(NOW),
            program: "docker",
            is_dedicated: false,
            cluster: Cluster { spec: Some(ClusterSpec::default()), ..Default::default() },
            nodes: Vec::new(),
            services: Vec::new(),
            networks: Vec::new(),
            volumes: Vec::new(),
            secrets: Vec::new(),
            tasks_on_managers: Vec::new(),
        })
    }
}

impl Sample {
    pub fn inventory(self) -> Inventory {
        self.0
    }

    pub fn worker(mut self, name: &str) -> Sample {
        self.0.nodes.push(Node {
            id: format!("id-{name}"),
            spec: Some(NodeSpec::default()),
            description: Some(NodeDescription {
                hostname: name.into(),
                engine: Some(EngineDescription {
                    engine_version: "27.5.1".into(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            status: Some(NodeStatus { state: State::Ready.into(), ..Default::default() }),
            ..Default::default()
        });
        self
    }

    pub fn manager(self, name: &str) -> Sample {
        let reachability = Reachability::Reachable.into();
        let status = ManagerStatus { reachability, ..Default::default() };
        self.worker(name).last_node(|node| node.manager_status = Some(status))
    }

    pub fn skep_manager(self, name: &str) -> Sample {
        self.manager(name).engine_version("skep-0.1.0")
    }

    /// Changes the node that was added last.
    pub fn last_node(mut self, change: impl FnOnce(&mut Node)) -> Sample {
        change(self.0.nodes.last_mut().unwrap());
        self
    }

    pub fn engine_version(self, version: &str) -> Sample {
        self.last_node(|node| {
            let engine = node.description.as_mut().unwrap().engine.as_mut().unwrap();
            engine.engine_version = version.into();
        })
    }

    pub fn service(mut self, name: &str, constraints: &[&str]) -> Sample {
        let constraints = constraints.iter().map(|&text| text.to_owned()).collect();
        let placement = Some(Placement { constraints, ..Default::default() });
        self.0.services.push(Service {
            id: format!("id-{name}"),
            spec: Some(ServiceSpec {
                annotations: named(name),
                task: Some(TaskSpec { placement, ..Default::default() }.into()),
                ..Default::default()
            }),
            ..Default::default()
        });
        self
    }
}

pub fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

/// "id severity: objects" of each finding.
pub fn brief(found: &[super::Finding]) -> Vec<String> {
    let brief =
        |f: &super::Finding| format!("{} {:?}: {}", f.id, f.severity, f.object_ids().join(" "));
    found.iter().map(brief).collect()
}
