//! Stored objects and managers, as findings name them.

use std::collections::{BTreeMap, BTreeSet};

use skep_diagnosis::{Object, ObjectKind};
use skep_objects::names;
use skep_proto::{
    skep::DiagnosisManager,
    swarmkit::{Node, Service, Task},
};

pub fn node(node: &Node) -> Object {
    Object::new(ObjectKind::Node, &node.id, names::hostname(node))
}

pub fn nodes(nodes: &[&Node]) -> Vec<Object> {
    nodes.iter().copied().map(node).collect()
}

pub fn manager(manager: &DiagnosisManager) -> Object {
    Object::new(ObjectKind::Node, &manager.node_id, &manager.hostname)
}

pub fn service(service: &Service) -> Object {
    Object::new(ObjectKind::Service, &service.id, names::service(service))
}

/// Local volumes and then the services that use them, each once.
pub fn volumes_and_services<'a>(
    volumes: impl IntoIterator<Item = &'a str>,
    services: impl IntoIterator<Item = &'a Service>,
) -> Vec<Object> {
    let volumes = BTreeSet::from_iter(volumes).into_iter();
    let services = BTreeMap::from_iter(services.into_iter().map(|user| (&user.id, user)));
    let volumes = volumes.map(|name| Object::named(ObjectKind::Volume, name));
    volumes.chain(services.into_values().map(service)).collect()
}

pub fn service_of(task: &Task) -> Object {
    let name = task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
    Object::new(ObjectKind::Service, &task.service_id, name)
}

pub fn task(task: &Task) -> Object {
    Object::new(ObjectKind::Task, &task.id, &names::task(task))
}
