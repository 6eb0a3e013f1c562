//! Compares a service's ports on one address with those that its nodes report as open.

use std::collections::BTreeSet;

use skep_objects::{
    names,
    network::local_ports::{self, LocalPort},
    node::is_engine,
    task::containers::{is_running, tasks_of},
};
use skep_proto::{
    pairing::{DAEMON_LABEL, label},
    skep::NodeReport,
    swarmkit::{Node, Service},
};
use skep_store::Tables;

use crate::Samples;

const NO_DAEMON: &str = "it needs a current skepd there";

/// A port that a node has not opened.
pub struct ClosedPort {
    /// A sentence with the port, the node and the reason.
    pub text: String,
    /// Whether the node cannot open it. Otherwise it has not reported on it yet.
    pub is_certain: bool,
}

/// Returns the first closed port of the service on each node that runs it.
pub fn closed_ports(tables: &Tables, samples: &Samples, service: &Service) -> Vec<ClosedPort> {
    let ports = local_ports::of_service(service);
    if ports.is_empty() {
        return Vec::new();
    }
    let running = tasks_of(tables, service).filter(|task| is_running(task));
    let nodes = BTreeSet::from_iter(running.map(|task| &task.node_id));
    let nodes = nodes.into_iter().filter_map(|id| tables.get_text::<Node>(id));
    let on_node = |node: &Node| {
        let has_daemon = label(node, DAEMON_LABEL).is_some();
        ports.iter().find_map(|port| {
            let (why, is_certain) = why_closed(samples.of_node(node), has_daemon, service, port)?;
            let text = format!("port {port} is not open on {}: {why}", names::hostname(node));
            Some(ClosedPort { text, is_certain })
        })
    };
    nodes.filter(|node| is_engine(node)).filter_map(|node| on_node(node)).collect()
}

/// Returns why a port is not open and whether that is certain, or `None` if it is open.
fn why_closed<'r>(
    report: Option<&'r NodeReport>,
    has_daemon: bool,
    service: &Service,
    port: &LocalPort,
) -> Option<(&'r str, bool)> {
    let reported = match report.map(|report| &report.local_ports) {
        Some(Some(reported)) => &reported.ports,
        None if has_daemon => return Some(("its skepd does not answer", false)),
        Some(None) | None => return Some((NO_DAEMON, true)),
    };
    let text = port.to_string();
    match reported.iter().find(|it| it.service_id == service.id && it.port == text) {
        Some(state) => (!state.error.is_empty()).then_some((&state.error, true)),
        None => Some(("its skepd has not opened it yet", false)),
    }
}
