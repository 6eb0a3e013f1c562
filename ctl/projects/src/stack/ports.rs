//! Says where the ports of a deployment behave differently than under Compose.
//!
//! Under Compose, a container usually has one network. A task with a published port or a site has
//! several, so a server that listens on the address of its host name gets only some connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use futures::future::join_all;
use skep_ctl_base::{connect::Connection, errors::one_line, objects::Stored as _};
use skep_ctl_operations::task;
use skep_ctl_services::container::listeners;
use skep_deployer::content::listed;
use skep_objects::{
    https,
    network::local_ports,
    task::{containers::is_running, created_at},
};
use skep_proto::{
    skep::{ChangeAction, DeploymentPlan, StackFile},
    swarmkit::{
        Service, ServiceSpec,
        list_tasks_request::Filters,
        port_config::{Protocol, PublishMode},
    },
};
use tokio::time::{Instant, sleep};

use super::list::services;

/// The time that a server gets to open its ports, after its task has converged.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(250);
const SERVICES_MAX: usize = 32;

/// Why a port gets no connections.
#[derive(Debug, PartialEq, Eq)]
enum Problem {
    Closed,
    OneAddress(SocketAddr),
}

/// Prints what is wrong with the services that the plan has changed. A node without `skepd`
/// cannot tell.
pub async fn check(connection: &Connection, stack: &str, plan: &DeploymentPlan) {
    let changed = plan.services.iter().filter(|change| change.action() != ChangeAction::Keep);
    let changed = BTreeSet::from_iter(changed.map(|change| change.name.as_str()));
    if changed.is_empty() {
        return;
    }
    let all = services(connection, stack).await.unwrap_or_default();
    let has_ports = |service: &&Service| service.spec.iter().any(|spec| !ports(spec).is_empty());
    let checked = all.iter().filter(|service| changed.contains(service.name())).filter(has_ports);
    let checked = Vec::from_iter(checked.take(SERVICES_MAX));
    let found = join_all(checked.iter().map(|service| problems(connection, service))).await;
    for (service, problems) in checked.iter().zip(found) {
        let name = one_line(service.name());
        let mut closed = Vec::new();
        for (port, problem) in problems.unwrap_or_default() {
            match problem {
                Problem::Closed => closed.push(port.to_string()),
                Problem::OneAddress(address) => eprintln!(
                    "Warning: {name} listens only on {address}, but its task has several addresses, so connections to port {port} can fail. Let it listen on 0.0.0.0; for Next.js, add 'HOSTNAME: 0.0.0.0' to its environment"
                ),
            }
        }
        if !closed.is_empty() {
            eprintln!("Note: {name} does not listen on port {} yet", closed.join(", "));
        }
    }
}

/// Returns a warning about new ports of the routing mesh, if `nodes` have public IPv6 addresses.
pub fn ipv6_warning(
    file: &StackFile,
    running: &BTreeMap<String, ServiceSpec>,
    nodes: Vec<String>,
) -> Option<String> {
    let of_mesh = |spec: &ServiceSpec| {
        let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let ports = ports.filter(|port| port.publish_mode() == PublishMode::Ingress);
        Vec::from_iter(ports.map(|port| port.published_port).filter(|port| *port != 0))
    };
    let old = BTreeSet::from_iter(running.values().flat_map(of_mesh));
    let new = file.services.iter().flat_map(|service| &service.spec).flat_map(of_mesh);
    let new = BTreeSet::from_iter(new.filter(|port| !old.contains(port)));
    if new.is_empty() || nodes.is_empty() {
        return None;
    }
    Some(format!(
        "the IPv6 address of {} does not serve these published ports: {}. If clients use that address, give the port 'mode: host', or use the label skep.https",
        listed(nodes, ", "),
        listed(new.iter().map(u32::to_string).collect(), ", ")
    ))
}

/// Returns the containers' TCP ports that are published, or that the proxy connects to.
fn ports(spec: &ServiceSpec) -> BTreeSet<u16> {
    let published = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let published = published.filter(|port| port.protocol() == Protocol::Tcp);
    let published = published.filter_map(|port| u16::try_from(port.target_port).ok());
    let local = local_ports::of(spec).into_iter().filter(|port| !port.is_udp);
    let published = published.chain(local.map(|port| port.target));
    published.chain(https::sites(spec).iter().map(|site| site.port(spec))).collect()
}

/// Asks the node of the newest running task.
async fn problems(connection: &Connection, service: &Service) -> Option<Vec<(u16, Problem)>> {
    let ports = ports(service.spec.as_ref()?);
    let filters = Filters { service_ids: vec![service.id.clone()], ..Default::default() };
    let tasks = task::list(connection, filters).await.ok()?;
    let task = tasks.into_iter().filter(is_running).max_by_key(created_at)?;
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let listeners = listeners(connection, &task.id).await?;
        let found = ports.iter().filter_map(|port| Some((*port, problem(*port, &listeners)?)));
        let found = Vec::from_iter(found);
        // A server that has opened one of its ports has started.
        let closed = found.iter().filter(|(_, problem)| *problem == Problem::Closed).count();
        if closed < ports.len() || Instant::now() >= deadline {
            return Some(found);
        }
        sleep(INTERVAL).await;
    }
}

fn problem(port: u16, listeners: &[SocketAddr]) -> Option<Problem> {
    let here = Vec::from_iter(listeners.iter().filter(|address| address.port() == port));
    if here.iter().any(|address| address.ip().is_unspecified()) {
        return None;
    }
    match Vec::from_iter(here.iter().filter(|address| !address.ip().is_loopback()))[..] {
        [] => Some(here.first().map_or(Problem::Closed, |address| Problem::OneAddress(**address))),
        [address] => Some(Problem::OneAddress(**address)),
        // Name servers open a socket on each address.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_needs_a_listener_on_all_addresses() {
        let only = |address: &str| Some(Problem::OneAddress(address.parse().unwrap()));
        for (listeners, expected) in [
            ("0.0.0.0:80", None),
            ("127.0.0.1:80 [::]:80", None),
            ("10.0.0.3:80 10.0.1.3:80", None),
            ("127.0.0.1:80 10.0.1.3:80", only("10.0.1.3:80")),
            ("127.0.0.1:80 0.0.0.0:81", only("127.0.0.1:80")),
            ("0.0.0.0:81", Some(Problem::Closed)),
        ] {
            let listeners = Vec::from_iter(listeners.split(' ').map(|it| it.parse().unwrap()));
            assert_eq!(problem(80, &listeners), expected, "{listeners:?}");
        }
    }
}
