//! Published ports that other machines cannot reach, although their tasks run.

use std::collections::{BTreeMap, BTreeSet};

use skep_diagnosis::{Action, Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    https::is_proxy,
    names,
    node::machines,
    service::is_ingress_port,
    task::containers::{is_running, tasks_of},
};
use skep_proto::{
    skep::{PortObstacle, port_obstacle::Cause},
    swarmkit::{Node, PortConfig, Service, Task},
};
use skep_resource_usage::Samples;
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, objects};

/// Whether visitors get to the proxy of a node. The worst is last.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProxyReach {
    #[default]
    Open,
    /// The proxy's own machine cannot connect to it, for an unknown cause.
    Doubtful,
    Blocked,
}

/// The nodes with the same obstacle, and the services whose ports it blocks there.
struct Group<'a> {
    obstacle: &'a PortObstacle,
    nodes: Vec<&'a Node>,
    services: BTreeMap<&'a str, &'a Service>,
}

/// Reports problems with published ports. There is one finding for each cause, however many nodes,
/// services and names it affects.
pub fn published_ports(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let mut groups = BTreeMap::new();
    let mut silent = Vec::new();
    for node in machines(tables) {
        let Some(report) = samples.of_node(node) else { continue };
        if proxy_reach(tables, samples, node) == ProxyReach::Doubtful {
            silent.push((node, report.silent_proxy_address.as_str()));
        }
        let Some(obstacle) = &report.port_obstacle else { continue };
        let blocked = blocked_services(tables, node, obstacle);
        let key = (obstacle.cause, &obstacle.sysctl, &obstacle.sysctl_file, blocked.is_empty());
        let empty = Group { obstacle, nodes: Vec::new(), services: BTreeMap::new() };
        let group = groups.entry(key).or_insert(empty);
        group.nodes.push(node);
        group
            .services
            .extend(blocked.into_iter().map(|service| (names::service(service), service)));
    }
    let known = groups.values().filter_map(Group::finding);
    known.chain(silent_proxies(&silent)).take(LISTED_MAX).collect()
}

pub fn proxy_reach(tables: &Tables, samples: &Samples, node: &Node) -> ProxyReach {
    let Some(report) = samples.of_node(node) else { return ProxyReach::Open };
    let obstacles = report.port_obstacle.iter();
    if obstacles.flat_map(|obstacle| blocked_services(tables, node, obstacle)).any(is_a_proxy) {
        ProxyReach::Blocked
    } else if report.silent_proxy_address.is_empty() {
        ProxyReach::Open
    } else {
        ProxyReach::Doubtful
    }
}

fn is_a_proxy(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| is_proxy(spec.task.as_deref()))
}

/// Returns the services whose published ports the obstacle blocks on this node.
fn blocked_services<'t>(
    tables: &'t Tables,
    node: &Node,
    obstacle: &PortObstacle,
) -> Vec<&'t Service> {
    let on_node = node.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    let running_here =
        BTreeSet::from_iter(on_node.filter(|task| is_running(task)).map(|task| &task.service_id));
    let is_blocked = |service: &Service, port: &PortConfig| {
        if is_ingress_port(port) {
            obstacle.blocks_ingress_ports && tasks_of(tables, service).any(is_running)
        } else {
            obstacle.blocks_host_ports && running_here.contains(&service.id)
        }
    };
    let services = tables.all::<Service>().map(|service| &**service).filter(|service| {
        let endpoints = service.spec.iter().flat_map(|spec| &spec.endpoint);
        endpoints.flat_map(|endpoint| &endpoint.ports).any(|port| is_blocked(service, port))
    });
    services.collect()
}

impl Group<'_> {
    /// `None` if the obstacle does no harm, or is of a newer version.
    fn finding(&self) -> Option<Finding> {
        let cause = self.obstacle.cause();
        let hosts = hostnames(&self.nodes);
        let fault = match cause {
            Cause::Unspecified => return None,
            Cause::ForwardingOff => format!("IP forwarding is off on {hosts}"),
            Cause::FilterRulesMissing => {
                format!("Docker's forwarding rules are missing on {hosts}")
            }
            Cause::NatRulesMissing => format!("Docker's NAT rules are missing on {hosts}"),
        };
        let services = shortened(&Vec::from_iter(self.services.keys().copied()));
        let ports = format!("other machines cannot reach the ports of {services} there");
        let (severity, title, effect) = if self.services.values().copied().any(is_a_proxy) {
            let effect = format!("{ports}, nor any site behind that proxy");
            (Severity::Problem, title!("visitors cannot reach the sites"), effect)
        } else if !self.services.is_empty() {
            (Severity::Problem, title!("published ports are unreachable"), ports)
        } else if cause == Cause::NatRulesMissing {
            let effect = "its containers cannot connect to addresses outside the swarm".to_owned();
            (Severity::Warning, title!("Docker's firewall rules are missing"), effect)
        } else {
            return None;
        };
        let what = format!("{fault}, so {effect}");
        let finding = Finding::new(Id::PublishedPorts, severity, title, what);
        let finding = finding.parts(self.services.keys().copied());
        Some(with_remedy(finding, self.obstacle).objects(objects::nodes(&self.nodes)))
    }
}

fn with_remedy(finding: Finding, obstacle: &PortObstacle) -> Finding {
    if obstacle.cause() != Cause::ForwardingOff {
        let advice = "A firewall has probably flushed them; make it keep Docker's chains.";
        let last_resort = "To restore the rules, restart Docker there, which stops its containers:";
        return finding
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions([Action::run(Risk::StopsTasks, ["systemctl", "restart", "docker"])]);
    }
    let sysctl = obstacle.sysctl.escape_debug();
    let advice = if obstacle.sysctl_file.is_empty() {
        format!("A program has set {sysctl} to 0. Turn it on there:")
    } else {
        let file = obstacle.sysctl_file.escape_debug();
        format!("{file} sets {sysctl} to 0. Correct that file, and turn it on there:")
    };
    finding
        .advice(Risk::None, advice)
        .actions([Action::run(Risk::None, ["sysctl", "-w", &format!("{sysctl}=1")])])
}

/// Reports proxies that no longer answer at their published port. Each node comes with the address
/// that does not answer.
fn silent_proxies(silent: &[(&Node, &str)]) -> Option<Finding> {
    let address = silent.first()?.1.escape_debug();
    let nodes = Vec::from_iter(silent.iter().map(|(node, _)| *node));
    let what = format!(
        "the proxy on {} answers within its container, but no longer at its published port, such \
         as {address}",
        hostnames(&nodes)
    );
    let title = title!("visitors may not reach the sites");
    let advice = "Request a site from another machine, and check what has changed in the firewall.";
    let finding = Finding::warning(Id::PublishedPorts, title, what).advice(Risk::None, advice);
    Some(finding.objects(objects::nodes(&nodes)))
}

fn hostnames(nodes: &[&Node]) -> String {
    let names = BTreeSet::from_iter(nodes.iter().map(|node| names::hostname(node)));
    shortened(&Vec::from_iter(names))
}

#[cfg(test)]
mod tests;
