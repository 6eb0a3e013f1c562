//! Accepts connections, and ends them gracefully at shutdown.

use std::{
    convert::Infallible,
    fmt::Display,
    pin::{Pin, pin},
    time::Duration,
};

use axum::{body::Body, extract::Request, response::Response, serve::Listener};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{Server, connection};

/// Connections at once; further ones wait.
const CONNECTIONS_MAX: usize = 1024;
/// The time that a client has for the head of a request. It also limits idle connections.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(300);
/// The time that requests in progress have when the daemon stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves Docker's Engine API to the connections of a listener until `shutdown`, and lets requests in progress end.
pub async fn serve(server: Server, listener: impl Listener, shutdown: CancellationToken) {
    accept(listener, &shutdown, |io| connection::serve(server.clone(), io, shutdown.clone())).await;
}

/// Like [`serve`], for a plain HTTP/1 server.
pub async fn serve_with<A, F>(answer: A, listener: impl Listener, shutdown: CancellationToken)
where
    A: Fn(Request) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    accept(listener, &shutdown, |io| {
        let (answer, shutdown) = (answer.clone(), shutdown.clone());
        let service = service_fn(move |request: Request<Incoming>| answer(request.map(Body::new)));
        let connection =
            http1_builder().serve_connection(TokioIo::new(io), service).with_upgrades();
        async move { until_shutdown(pin!(connection), |c| c.graceful_shutdown(), &shutdown).await }
    })
    .await;
}

async fn accept<L, F, E>(mut listener: L, shutdown: &CancellationToken, serve: impl Fn(L::Io) -> F)
where
    L: Listener,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Display,
{
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let is_full = connections.len() >= CONNECTIONS_MAX;
        let connection = tokio::select! {
            (io, _) = listener.accept(), if !is_full => serve(io),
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

pub(super) fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    builder
}

/// Drives a connection to its end. At `shutdown`, `stop` tells it to accept no more requests.
pub(super) async fn until_shutdown<C: Future<Output = hyper::Result<()>>>(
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
