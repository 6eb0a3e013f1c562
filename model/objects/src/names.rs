//! Names that people know objects by, for texts that would otherwise show ids.

use std::collections::BTreeSet;

use skep_proto::swarmkit::{Network, Node, Service, Task};
use skep_store::{Object as _, Tables};

/// Returns the host name that the node reported, or an empty string if it has not reported one.
pub fn hostname(node: &Node) -> &str {
    node.description.as_ref().map_or("", |description| &description.hostname)
}

/// Returns the sorted host names of the nodes, each once, because the two nodes of a pair share
/// theirs. A node that has not reported one has its ID there.
pub fn hostnames<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Vec<&'a str> {
    let name = |node: &'a Node| match hostname(node) {
        "" => node.id.as_str(),
        name => name,
    };
    nodes.into_iter().map(name).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the name of a network.
pub fn network(network: &Network) -> &str {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map_or("", |annotations| &annotations.name)
}

/// Returns the service's name.
pub fn service(service: &Service) -> &str {
    let annotations = service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map_or("", |annotations| &annotations.name)
}

/// `web.1`, or `web.NODE-ID` for a task without a slot.
pub fn task(task: &Task) -> String {
    let service = task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
    let slot = if task.slot > 0 { task.slot.to_string() } else { task.node_id.clone() };
    if slot.is_empty() { service.to_owned() } else { format!("{service}.{slot}") }
}

/// Replaces these object IDs in `text` with the names of the objects.
pub fn replace_ids(tables: &Tables, text: String, ids: &[String]) -> String {
    ids.iter().fold(text, |text, id| match name_of(tables, id) {
        Some(name) => replace_id(&text, id, &name),
        None => text,
    })
}

/// Replaces `id` in `text` with `name`. An object without a name keeps its ID.
pub fn replace_id(text: &str, id: &str, name: &str) -> String {
    if name.is_empty() { text.to_owned() } else { text.replace(id, name) }
}

/// Returns the name of the network, service, node or task with this ID.
fn name_of(tables: &Tables, id: &str) -> Option<String> {
    let network = || Some(tables.get_text::<Network>(id)?.name()?.into_owned());
    let of_service = || Some(service(tables.get_text::<Service>(id)?).to_owned());
    let node = || Some(hostname(tables.get_text::<Node>(id)?).to_owned());
    let of_task = || Some(task(tables.get_text::<Task>(id)?));
    network().or_else(of_service).or_else(node).or_else(of_task)
}
