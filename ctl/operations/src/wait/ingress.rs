//! Fails a wait whose services run, but whose ingress ports no node can serve.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    wait::Wait,
};
use skep_objects::{ipvs::is_missing_everywhere, service::needs_ingress};
use skep_proto::{
    skep::{ListServiceHealthRequest, ServiceHealth},
    swarmkit::Service,
};
use tonic::Code;

const REMEDY: &str = "publish them in host mode, with the endpoint mode dnsrr; or load the module \
    ip_vs and restart Docker";

/// Returns an error if no node has IPVS for the ingress ports of one of these services, and warns
/// if only some nodes have it.
pub async fn check_ingress(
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

async fn health(connection: &Connection) -> Result<Vec<ServiceHealth>, Failure> {
    let request = connection.request(ListServiceHealthRequest::default());
    match connection.diagnosis().list_service_health(request).await {
        Ok(reply) => Ok(reply.into_inner().services),
        // A stock manager knows nothing about the kernels of its nodes.
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(Failure::call("check the published ports")(status)),
    }
}
