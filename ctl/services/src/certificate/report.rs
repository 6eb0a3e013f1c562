//! After a service or stack has converged, says whether its host names are served. DNS may be set
//! up later, so a problem is only a warning.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    wait::{Progress, Stop, Wait},
};
use skep_ctl_operations::wait::WaitOptions;
use skep_objects::{
    https::{https_route::restricts_access, router_labels},
    labels,
};
use skep_proto::{
    skep::{
        CertificateSummary, ListCertificatesRequest, RouteWarning, certificate_summary::Status,
    },
    swarmkit::{Service, ServiceSpec},
};
use tokio::time::sleep;
use tonic::Code;

use super::{list, warn};

/// An order that takes longer continues without the command.
const ORDER_TIMEOUT: Duration = Duration::from_secs(45);
/// Traefik reads a new file within this time.
const RELOAD_DELAY: Duration = Duration::from_secs(1);

pub async fn of_service(connection: &Connection, service: &Service, wait: &WaitOptions) {
    let request = ListCertificatesRequest { service_id: service.id.clone(), ..Default::default() };
    if labels::has(service, labels::HTTPS) {
        print(connection, request, wait).await;
    } else if service.spec.iter().any(|spec| router_labels(spec).next().is_some()) {
        warn_of_routes(list(connection, request).await.unwrap_or_default().route_warnings);
    }
}

/// Fails if a change keeps visitors out, and a proxy may still let them in.
pub async fn confirm_restriction<'s>(
    connection: &Connection,
    mut changes: impl Iterator<Item = (&'s ServiceSpec, &'s ServiceSpec)>,
    wait: &WaitOptions,
) -> Result<(), Failure> {
    if wait.is_detached() || !changes.any(|(old, new)| restricts_access(old, new)) {
        return Ok(());
    }
    let request = ListCertificatesRequest { waits_for_proxies: true, ..Default::default() };
    if let Some(problem) = list(connection, request).await?.warnings.first() {
        return Err(Failure::Invalid(format!(
            "the change is stored, but does not keep visitors out everywhere yet: {}",
            one_line(problem)
        )));
    }
    sleep(RELOAD_DELAY).await;
    Ok(())
}

fn warn_of_routes(warnings: Vec<RouteWarning>) {
    warn(&Vec::from_iter(warnings.into_iter().map(|warning| warning.text)));
}

pub async fn of_stack(connection: &Connection, stack: &str, wait: &WaitOptions) {
    print(
        connection,
        ListCertificatesRequest { stack: stack.to_owned(), ..Default::default() },
        wait,
    )
    .await;
}

/// Waits until the proxies have the routes, if `waits` is set. Warns of each proxy that lacks them,
/// and of each name whose requests do not reach its service.
pub async fn of_routes(connection: &Connection, waits: bool) {
    let request = ListCertificatesRequest { waits_for_proxies: waits, ..Default::default() };
    let reply = list(connection, request).await.unwrap_or_default();
    if waits && !reply.certificates.is_empty() {
        warn(&reply.warnings);
        sleep(RELOAD_DELAY).await;
    }
    let unreachable = reply.certificates.iter().filter(|it| !it.route_problems.is_empty());
    unreachable.for_each(|summary| warn(&[summary.sentence()]));
}

async fn print(connection: &Connection, mut request: ListCertificatesRequest, wait: &WaitOptions) {
    if !wait.is_detached() {
        let mut orders = Wait::new(Some(ORDER_TIMEOUT), wait.is_quiet());
        let ended = orders.poll(async || first_orders(connection, &request).await).await;
        if matches!(ended, Err(Stop::Interrupted)) {
            return;
        }
        request.checks_ports = true;
    }
    // A stock leader has no certificates.
    let reply = list(connection, request).await.unwrap_or_default();
    for summary in &reply.certificates {
        if !summary.problem_text().is_empty() {
            warn(&[summary.sentence()]);
        } else if !wait.is_quiet() && !wait.is_detached() {
            eprintln!("https: {}", summary.sentence());
        }
    }
    if !reply.certificates.is_empty() {
        warn(&reply.warnings);
    }
    warn_of_routes(reply.route_warnings);
}

async fn first_orders(
    connection: &Connection,
    request: &ListCertificatesRequest,
) -> Result<Progress<()>, Failure> {
    let certificates = match list(connection, request.clone()).await {
        // A stock leader has no certificates.
        Err(failure) if failure.code() == Some(Code::Unimplemented) => Vec::new(),
        reply => reply?.certificates,
    };
    let is_open = |summary: &CertificateSummary| {
        summary.status() == Status::Pending && summary.problems.is_empty()
    };
    Ok(if certificates.iter().any(is_open) {
        Progress::Running(String::new())
    } else {
        Progress::Done(())
    })
}
