//! Fails a wait whose services run, but whose ports are not open.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    wait::Wait,
};
use skep_objects::{
    network::local_ports, node::ipvs::is_missing_everywhere, service::needs_ingress,
};
use skep_proto::{
    skep::{ListServiceHealthRequest, ServiceHealth},
    swarmkit::Service,
};
use tokio::time::{Instant, sleep};
use tonic::Code;

const REMEDY: &str = "publish them in host mode, with the endpoint mode dnsrr; or load the module \
    ip_vs and restart Docker";

/// A node opens a port within seconds, also one that another program has just closed.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns an error if a published port of one of these services cannot work.
pub async fn check_ports(
    connection: &Connection,
    services: &[Service],
    wait: &Wait,
) -> Result<(), Failure> {
    check_ingress(connection, services, wait).await?;
    check_local_ports(connection, services, wait).await
}

/// Waits until the nodes have opened the ports on one address.
async fn check_local_ports(
    connection: &Connection,
    services: &[Service],
    wait: &Wait,
) -> Result<(), Failure> {
    if services.iter().all(|service| local_ports::of_service(service).is_empty()) {
        return Ok(());
    }
    let deadline = Instant::now() + OPEN_TIMEOUT;
    loop {
        let all = wait.retry(async || health(connection).await).await?;
        let closed = all.iter().find_map(|health| {
            let service = services.iter().find(|service| service.id == health.service_id)?;
            Some(format!("service {}: {}", service.name(), health.closed_ports.first()?))
        });
        let Some(closed) = closed else { return Ok(()) };
        if Instant::now() > deadline {
            return Err(Failure::Rollout(format!("{}; see 'skep doctor'", one_line(&closed))));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns an error if no node has IPVS for the ingress ports of one of these services, and warns
/// if only some nodes have it.
async fn check_ingress(
    connection: &Connection,
    services: &[Service],
    wait: &Wait,
) -> Result<(), Failure> {
    if !services.iter().any(needs_ingress) {
        return Ok(());
    }
    let all = wait.retry(async || health(connection).await).await?;

    let (mut names, mut support) = (Vec::new(), None);
    for health in all.iter().filter(|health| health.ingress_without_ipvs.is_some()) {
        let service = services.iter().find(|service| service.id == health.service_id);
        names.extend(service.map(Service::name));
        support = health.ingress_without_ipvs;
    }
    let Some(support) = support.filter(|_| !names.is_empty()) else { return Ok(()) };
    let ports = format!("the ingress ports of {}", one_line(&names.join(", ")));

    if is_missing_everywhere(support) {
        let why = format!("{ports} do not answer, because the kernel lacks IPVS; {REMEDY}");
        return Err(Failure::Rollout(why));
    }
    eprintln!(
        "Warning: {ports} do not answer on {} of {} nodes, whose kernels lack IPVS; see 'skep doctor'",
        support.nodes_without, support.nodes
    );
    Ok(())
}

/// Fetches the health of all services.
pub async fn health(connection: &Connection) -> Result<Vec<ServiceHealth>, Failure> {
    let request = connection.request(ListServiceHealthRequest::default());
    match connection.diagnosis().list_service_health(request).await {
        Ok(reply) => Ok(reply.into_inner().services),
        // A stock manager knows nothing about the kernels of its nodes.
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(Failure::call("check the published ports")(status)),
    }
}
