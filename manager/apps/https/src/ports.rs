//! Connects from a proxy to the port of a route, and says how to correct it.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use skep_objects::{
    https, names,
    task::containers::{container_id, is_running, reporter},
};
use skep_proto::{
    skep::{CertificateSummary, ListCertificatesRequest, ProxyCommand, RouteWarning},
    swarmkit::{Node, Service, ServiceSpec, Task},
};
use tokio::time::timeout;
use tonic::Code;

use crate::{Https, route_problems::is_selected, routes::Route, sites::Sites};

/// The timeout for a probe of a task's port. A node needs 2 s to find that a task does not answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// The names, and the paths, whose ports one request checks.
const PROBES_MAX: usize = 32;

/// Suggests a corrected label if a route of the spec uses the default port and the image exposes a
/// different one.
pub fn advice(spec: &ServiceSpec, exposed: u16) -> Option<String> {
    let is_wrong = |site: &https::Site| !site.has_port() && site.port(spec) != exposed;
    https::sites(spec).iter().any(is_wrong).then(|| {
        let label = https::label_with_port(spec, exposed);
        format!("the image exposes port {exposed}, so set {label}")
    })
}

/// The result of a connection from a proxy.
pub enum Probe {
    Accepted,
    Refused(String),
    /// The proxy's node has not tried it.
    Unknown,
}

impl Https {
    /// Connects from the container of a proxy.
    pub(crate) async fn probe(&self, sites: &Sites<'_>, proxy: &Task, addr: SocketAddr) -> Probe {
        let node = sites.tables.get_text::<Node>(&proxy.node_id);
        let Some((node, id)) = node.zip(container_id(proxy)) else { return Probe::Unknown };
        let command = ProxyCommand {
            container_ids: vec![id.to_owned()],
            probe_address: addr.to_string(),
            ..Default::default()
        };
        let probe = self.proxies.nodes.proxy(reporter(node), command, Bytes::new());
        match timeout(PROBE_TIMEOUT, probe).await {
            Ok(Ok(())) => Probe::Accepted,
            Ok(Err(status)) if status.code() == Code::Aborted => {
                Probe::Refused(status.message().to_owned())
            }
            _ => Probe::Unknown,
        }
    }

    /// Connects from a proxy to a task of each name, and adds what is wrong to its summary.
    pub async fn check_ports(&self, summaries: &mut [CertificateSummary]) {
        if summaries.is_empty() {
            return;
        }
        let view = self.store.view();
        let sites = Sites::of(&view);
        let checks = summaries.iter_mut().take(PROBES_MAX).map(|summary| async {
            let problem = self.name_problem(&sites, &summary.service_id, &summary.name).await;
            summary.route_problems.extend(problem);
        });
        join_all(checks).await;
    }

    /// Checks the backend ports of the routes that `check_ports` does not cover: the selected
    /// services' other paths under a name.
    pub async fn check_path_ports(&self, request: &ListCertificatesRequest) -> Vec<RouteWarning> {
        let view = self.store.view();
        let sites = Sites::of(&view);
        let mut checks = Vec::new();
        for &service in &sites.services {
            if !request.names.is_empty() || !is_selected(service, request) {
                continue;
            }
            let mut summarized = Vec::new();
            for route in sites.routes(service) {
                let name = &route.site.name;
                if sites.is_owner(service, name) && !summarized.contains(name) {
                    summarized.push(name.clone());
                } else if checks.len() < PROBES_MAX {
                    checks.push(self.path_warning(&sites, service, route));
                }
            }
        }
        join_all(checks).await.into_iter().flatten().collect()
    }

    async fn name_problem(
        &self,
        sites: &Sites<'_>,
        service_id: &str,
        name: &str,
    ) -> Option<String> {
        let service = sites.tables.get_text::<Service>(service_id)?;
        let route = sites.routes(service).into_iter().find(|route| route.site.name == name)?;
        self.port_problem(sites, service, &route).await
    }

    async fn path_warning(
        &self,
        sites: &Sites<'_>,
        service: &Service,
        route: Route,
    ) -> Option<RouteWarning> {
        let problem = self.port_problem(sites, service, &route).await?;
        let text = format!("service {}: {problem}", names::service(service));
        Some(RouteWarning { service_id: service.id.clone(), text })
    }

    async fn port_problem(
        &self,
        sites: &Sites<'_>,
        service: &Service,
        Route { site, addrs }: &Route,
    ) -> Option<String> {
        let addr = *addrs.first()?;
        let proxy = sites.proxy_tasks().find(|task| is_running(task))?;
        let Probe::Refused(error) = self.probe(sites, proxy, addr).await else { return None };
        let task = sites.serving_tasks(service).first().copied().filter(|_| !site.has_port());
        let exposed = match task {
            Some(task) => self.proxies.nodes.exposed_port(sites.tables, task).await,
            None => None,
        };
        let corrected = exposed.and_then(|port| advice(service.spec.as_ref()?, port));
        let advice = corrected.unwrap_or_else(|| {
            format!(
                "the program may still be starting; if it uses another port, write \
                 skep.https={}:PORT{}",
                site.name, site.path
            )
        });
        let port = addr.port();
        Some(format!("the proxy cannot connect to port {port} of the service ({error}); {advice}"))
    }
}
