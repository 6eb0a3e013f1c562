//! Ports on one address that a node has not opened.

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::names;
use skep_proto::{
    skep::{ServiceHealth, service_health::Level},
    swarmkit::Service,
};
use skep_resource_usage::ClosedPort;

use super::{Facts, LISTED_MAX, objects};

const ADVICE: &str = "See 'ss -ltunp' and 'ip address' on that node, and free the port or choose \
    another. A constraint keeps the service on a node that has skepd and the address. To leave the \
    port closed, deploy with 'skep up --ignore host_ip'.";

fn of_service(facts: &Facts<'_>, service: &Service) -> Vec<ClosedPort> {
    let known = facts.tables.zip(facts.samples);
    known.map_or_default(|(tables, samples)| {
        skep_resource_usage::closed_ports(tables, samples, service)
    })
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
