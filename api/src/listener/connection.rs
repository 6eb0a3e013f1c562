//! Serves HTTP/2 on a connection that does not carry a worker's session, with a task for each call.

use std::{convert::Infallible, fmt::Display, pin::Pin, sync::Arc, time::Duration};

use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

use super::observed::Observed;
use crate::{caller::Caller, disconnect::ConnectionState};

/// Maximum concurrent calls on a manager's connection. It carries the forwarded calls of all its
/// workers: two streams each, for up to ten thousand workers.
pub const MANAGER_STREAMS_MAX: u32 = 65_536;
/// Maximum concurrent calls on a connection without a certificate, which can only call three unary
/// methods.
pub const ANONYMOUS_STREAMS_MAX: u32 = 16;

/// Grace period for open calls after the listener was stopped.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(8);

/// Send buffer of a stream.
const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// Maximum size of a call's headers. SwarmKit's need much less than a kilobyte.
pub(super) const HEADER_LIST_BYTES_MAX: u32 = 64 * 1024;
/// Keepalive interval. Together with [`KEEPALIVE_TIMEOUT`], it detects a peer that does not respond
/// although its machine is up. Long enough for ten thousand idle connections.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(120);
/// The interval for managers, which are few, and whose connections carry many callers' calls.
const MANAGER_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of a keepalive response.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Limits of a connection, by type of caller.
struct ConnectionQuota {
    streams: u32,
    /// Flow control window of a stream.
    stream_window_bytes: u32,
    /// Flow control window of the connection. It is hundreds of times a stream's, so that many log
    /// streams whose clients do not read cannot block the heartbeats on the same connection.
    connection_window_bytes: u32,
    /// Size of the HPACK table for the caller's headers. Go's clients fill it with the timeout of
    /// each call, which never repeats.
    header_table_bytes: u32,
    keepalive_interval: Duration,
}

const MANAGERS: ConnectionQuota = ConnectionQuota {
    streams: MANAGER_STREAMS_MAX,
    stream_window_bytes: 1024 * 1024,
    connection_window_bytes: 256 * 1024 * 1024,
    header_table_bytes: 4 * 1024,
    keepalive_interval: MANAGER_KEEPALIVE_INTERVAL,
};
const BULK: ConnectionQuota = ConnectionQuota {
    streams: 1,
    connection_window_bytes: MANAGERS.stream_window_bytes,
    ..MANAGERS
};

const ANONYMOUS: ConnectionQuota = ConnectionQuota {
    streams: ANONYMOUS_STREAMS_MAX,
    stream_window_bytes: 64 * 1024,
    connection_window_bytes: 64 * 1024,
    header_table_bytes: 1024,
    keepalive_interval: KEEPALIVE_INTERVAL,
};

/// Serves a connection until the peer closes it, or until at most [`SHUTDOWN_GRACE`] after `stop`.
/// Dropping the future closes it at once.
pub(super) fn serve<IO, S>(
    io: IO,
    caller: Caller,
    service: S,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    let from = caller.remote_addr.clone();
    let quota = match &caller {
        caller if caller.is_manager() => MANAGERS,
        caller if caller.is_worker() => BULK,
        _ => ANONYMOUS,
    };

    let state = ConnectionState::default();
    let io = Observed::new(io, state.clone());
    let per_request = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(caller.clone());
        request.extensions_mut().insert(state.clone());
        service.clone().oneshot(request)
    });

    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(quota.streams)
        .initial_stream_window_size(quota.stream_window_bytes)
        .initial_connection_window_size(quota.connection_window_bytes)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .header_table_size(quota.header_table_bytes)
        // gRPC does not use it, and each second's value would take a place in the connection's
        // header table.
        .auto_date_header(false)
        // Many callers cancel at the same time if there was no response for a while. That is not an
        // attack, so every open call may be cancelled. By default the connection would be closed
        // after 20.
        .max_pending_accept_reset_streams(quota.streams as usize)
        .max_local_error_reset_streams(quota.streams as usize)
        .keep_alive_interval(quota.keepalive_interval)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .serve_connection(TokioIo::new(io), per_request);
    until_stopped(Box::pin(connection), |connection| connection.graceful_shutdown(), from, stop)
}

/// Runs a connection to its end. After `stop` it calls `shut_down`, and waits for at most
/// [`SHUTDOWN_GRACE`].
pub(super) async fn until_stopped<C: Future<Output = Result<(), impl Display>>>(
    mut connection: Pin<Box<C>>,
    shut_down: impl FnOnce(Pin<&mut C>),
    from: Arc<str>,
    stop: CancellationToken,
) {
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop.cancelled() => {
            shut_down(connection.as_mut());
            match tokio::time::timeout(SHUTDOWN_GRACE, connection).await {
                Ok(ended) => ended,
                Err(_) => {
                    tracing::debug!(from = &*from, "open calls were aborted");
                    Ok(())
                }
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(from = &*from, "connection ended: {error}");
    }
}
