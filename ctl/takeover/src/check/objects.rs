//! Stored objects, as findings name them.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{Object, ObjectKind};
use skep_proto::swarmkit::{Network, Node, Service};

pub fn node(node: &Node) -> Object {
    Object::new(ObjectKind::Node, &node.id, node.name())
}

pub fn nodes(nodes: &[&Node]) -> Vec<Object> {
    nodes.iter().copied().map(node).collect()
}

pub fn service(service: &Service) -> Object {
    Object::new(ObjectKind::Service, &service.id, service.name())
}

pub fn network(network: &Network) -> Object {
    Object::new(ObjectKind::Network, &network.id, network.name())
}
