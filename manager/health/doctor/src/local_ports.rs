//! Ports on one address that a node has not opened.

use std::collections::BTreeSet;

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{
    containers::{is_running, tasks_of},
    local_ports::{self, LocalPort},
    names,
    node::is_engine,
};
use skep_proto::{
    pairing::{DAEMON_LABEL, label},
    skep::{NodeReport, ServiceHealth, service_health::Level},
    swarmkit::{Node, Service},
};

use super::{Facts, LISTED_MAX, objects};

const ADVICE: &str = "See 'ss -ltunp' and 'ip address' on that node, and free the port or choose \
    another. A constraint keeps the service on a node that has skepd and the address. To leave the \
    port closed, deploy with 'skep up --ignore host_ip'.";
const NO_DAEMON: &str = "it needs a current skepd there";

struct Closed {
    text: String,
    /// Whether the node cannot open it. Otherwise it has not reported on it yet.
    is_certain: bool,
}

/// Returns the first closed port of the service on each node that runs it.
fn of_service(facts: &Facts<'_>, service: &Service) -> Vec<Closed> {
    let ports = local_ports::of_service(service);
    let Some((tables, samples)) = facts.tables.zip(facts.samples).filter(|_| !ports.is_empty())
    else {
        return Vec::new();
    };
    let running = tasks_of(tables, service).filter(|task| is_running(task));
    let nodes = BTreeSet::from_iter(running.map(|task| &task.node_id));
    let nodes = nodes.into_iter().filter_map(|id| tables.get_text::<Node>(id));
    let on_node = |node: &Node| {
        let has_daemon = label(node, DAEMON_LABEL).is_some();
        ports.iter().find_map(|port| {
            let (why, is_certain) = why_closed(samples.of_node(node), has_daemon, service, port)?;
            let text = format!("port {port} is not open on {}: {why}", names::hostname(node));
            Some(Closed { text, is_certain })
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

/// Records the closed ports in the health of a service.
pub fn add_to_health(health: &mut ServiceHealth, facts: &Facts<'_>, service: &Service) {
    let closed = of_service(facts, service);
    if closed.iter().any(|port| port.is_certain) && health.level() != Level::Problem {
        health.set_level(Level::Problem);
        "port not open".clone_into(&mut health.summary);
    }
    health.closed_ports = closed.into_iter().take(LISTED_MAX).map(|port| port.text).collect();
}

/// Reports each service with a port that a node cannot open.
pub fn closed_ports(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |service: &Service| {
        let port = of_service(facts, service).into_iter().find(|port| port.is_certain)?;
        let what = format!("service {}: {}", names::service(service), port.text);
        let title = title!("a port on one address is not open");
        let finding = Finding::problem(Id::PublishedPorts, title, what).advice(Risk::None, ADVICE);
        Some(finding.objects([objects::service(service)]))
    };
    let services = facts.tables.into_iter().flat_map(|tables| tables.all::<Service>());
    services.filter_map(|service| finding(service)).take(LISTED_MAX).collect()
}
