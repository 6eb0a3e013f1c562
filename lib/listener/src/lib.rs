//! Accepts HTTP connections, and ends them gracefully at shutdown. `tls` adds TLS to a listener,
//! and `throttle` limits failed sign-ins.

#![forbid(unsafe_code)]

pub mod throttle;
pub mod tls;

use std::{
    any::Any,
    convert::Infallible,
    fmt::Display,
    net::{IpAddr, SocketAddr},
    pin::{Pin, pin},
    time::Duration,
};

use axum::{body::Body, extract::Request, response::Response, serve::Listener};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Maximum number of concurrent connections. Further ones wait.
const CONNECTIONS_MAX: usize = 1024;
/// Timeout for the head of a request. It also limits idle connections.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout for requests in progress at shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of the client, if it has one. [`serve_with`] adds it to the extensions of requests.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub Option<IpAddr>);

/// Serves HTTP/1 with `answer` until `shutdown`, and lets requests in progress end.
pub async fn serve_with<A, F>(answer: A, listener: impl Listener, shutdown: CancellationToken)
where
    A: Fn(Request) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    accept_from(listener, &shutdown, |io, addr| {
        let (answer, shutdown) = (answer.clone(), shutdown.clone());
        let peer = Peer(
            (&addr as &dyn Any).downcast_ref::<SocketAddr>().map(|addr| addr.ip().to_canonical()),
        );
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            answer(request.map(Body::new))
        });
        let connection =
            http1_builder().serve_connection(TokioIo::new(io), service).with_upgrades();
        async move { until_shutdown(pin!(connection), |c| c.graceful_shutdown(), &shutdown).await }
    })
    .await;
}

/// Runs `serve` for each connection until `shutdown`, then waits for the connections to end.
pub async fn accept<L, F, E>(listener: L, shutdown: &CancellationToken, serve: impl Fn(L::Io) -> F)
where
    L: Listener,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Display,
{
    accept_from(listener, shutdown, move |io, _| serve(io)).await;
}

async fn accept_from<L, F, E>(
    mut listener: L,
    shutdown: &CancellationToken,
    serve: impl Fn(L::Io, L::Addr) -> F,
) where
    L: Listener,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Display,
{
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let is_full = connections.len() >= CONNECTIONS_MAX;
        let connection = tokio::select! {
            (io, addr) = listener.accept(), if !is_full => serve(io, addr),
            _ = connections.join_next(), if is_full => continue,
            () = shutdown.cancelled() => break,
        };
        connections.spawn(async move {
            if let Err(error) = connection.await {
                debug!(%error, "a connection broke");
            }
        });
    }
    while connections.join_next().await.is_some() {}
}

/// Returns the settings of an HTTP/1 connection.
pub fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    builder
}

/// Drives a connection to its end. At `shutdown`, `stop` tells it to accept no more requests.
pub async fn until_shutdown<C: Future<Output = hyper::Result<()>>>(
    mut connection: Pin<&mut C>,
    stop: fn(Pin<&mut C>),
    shutdown: &CancellationToken,
) -> hyper::Result<()> {
    tokio::select! {
        ended = connection.as_mut() => ended,
        () = shutdown.cancelled() => {
            stop(connection.as_mut());
            timeout(STOP_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    }
}
