//! The Prometheus metrics page.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::{
    encoding::text::encode,
    metrics::{counter::ConstCounter, gauge::Gauge},
    registry::Registry,
};
use tokio::{net::TcpListener, sync::Semaphore};

use super::clients::Services;

/// Maximum concurrent connections; Prometheus needs one.
const CONNECTIONS_MAX: usize = 16;
/// Timeout for the header of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the page until the process ends.
pub async fn serve(listener: TcpListener, services: Arc<Services>, leader_changes: Arc<AtomicU64>) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = room.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!("cannot accept a connection for metrics: {error}");
                continue;
            }
        };
        let (services, leader_changes) = (services.clone(), leader_changes.clone());
        tokio::spawn(async move {
            let _permit = permit;
            let service = service_fn(move |request: Request<Incoming>| {
                let page = answer(&request, &services, &leader_changes);
                async move { Ok::<_, Infallible>(page) }
            });
            // Errors of a client's connection need no action.
            let _ = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_TIMEOUT)
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

fn answer<B>(
    request: &Request<B>,
    services: &Services,
    changes: &AtomicU64,
) -> Response<Full<Bytes>> {
    let (status, body) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => (StatusCode::OK, render(services, changes)),
        (_, "/metrics") => (StatusCode::METHOD_NOT_ALLOWED, "use GET\n".to_owned()),
        _ => (StatusCode::NOT_FOUND, "metrics are at /metrics\n".to_owned()),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}

fn render(services: &Services, changes: &AtomicU64) -> String {
    let mut registry = Registry::with_prefix("orderer");
    let mut gauge = |name, help: &str, value: u64| {
        let gauge = Gauge::<i64, AtomicI64>::default();
        gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        registry.register(name, help, gauge);
    };
    let shared = &services.submissions.shared;
    let status =
        services.submissions.connections.node().map(|node| node.status()).unwrap_or_default();
    gauge("cluster_size", "Members of the raft group", status.members.len() as u64);
    gauge("is_leader", "Whether this orderer is the leader", u64::from(status.leads()));
    gauge(
        "committed_block_number",
        "The last block in this orderer's ledger",
        services.reader.height().saturating_sub(1),
    );
    gauge(
        "snapshot_block_number",
        "The last block that the newest snapshot includes",
        shared.snapshot_block().unwrap_or(0),
    );
    let counts = shared.read(|core| core.counts());
    let mut counter = |name, help: &str, value: u64| {
        registry.register(name, help, ConstCounter::new(value));
    };
    counter(
        "leader_changes",
        "Leader changes that this orderer has seen",
        changes.load(Ordering::Relaxed),
    );
    counter("proposal_failures", "Blocks that raft refused", counts.failures);
    counter("normal_proposals", "Blocks of envelopes that this orderer proposed", counts.normal);
    counter("config_proposals", "Configuration blocks that this orderer proposed", counts.config);
    let mut page = String::new();
    // Writing to a string does not fail.
    let _ = encode(&mut page, &registry);
    page
}
