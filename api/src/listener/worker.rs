//! Serves the connection of a worker. There are thousands, so they get the small server of
//! `skep_http2`.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::FutureExt as _;
use http::{Request, Response};
use skep_http2::{Limits, Server};
use tokio::{
    io::{AsyncBufRead, AsyncWrite},
    sync::oneshot,
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

use super::{
    admission::{Admission, Place},
    connection::{HEADER_LIST_BYTES_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, until_stopped},
    dismissal::Dismissal,
};
use crate::caller::Caller;

/// Maximum concurrent calls on a worker's connection: a few long streams, heartbeats and reports,
/// and a stream per log subscription.
pub const WORKER_STREAMS_MAX: u32 = 1_024;

/// A worker's handshake permit is freed after this time even without a response, because the worker
/// may never make a call.
const PLACE_HELD_MAX: Duration = Duration::from_secs(2);

const LIMITS: Limits = Limits {
    streams: WORKER_STREAMS_MAX,
    header_list_bytes: HEADER_LIST_BYTES_MAX,
    keepalive_interval: KEEPALIVE_INTERVAL,
    keepalive_timeout: KEEPALIVE_TIMEOUT,
};

/// Serves a connection until its first call is answered, and then frees its handshake permit.
/// Returns the future that serves it from then on, or `None` if it has ended. Dropping either
/// future closes the connection at once.
pub(super) async fn admit<IO, S>(
    io: IO,
    caller: Caller,
    service: S,
    admission: Arc<Admission>,
    _place: Place<'_>,
    stop: CancellationToken,
) -> Option<impl Future<Output = ()> + Send + use<IO, S>>
where
    IO: AsyncBufRead + AsyncWrite + Unpin + Send + 'static,
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    let from = caller.remote_addr.clone();
    let dismissal = Dismissal::new(admission, stop.clone());

    // The sender is dropped when the first call has its response, which resolves `answered`.
    let (first_call, answered) = oneshot::channel::<Infallible>();
    let mut first_call = Some(first_call);
    let handler = Box::new(move |mut request: Request<Body>| {
        request.extensions_mut().insert(caller.clone());
        let (first_call, dismissal) = (first_call.take(), dismissal.clone());
        let response = service.clone().oneshot(request).map(|Ok(response)| {
            drop(first_call);
            response.map(|body| dismissal.pace(body))
        });
        response.boxed()
    });

    let mut server = Box::pin(Server::new(io, LIMITS, handler));
    tokio::select! {
        ended = &mut server => {
            tracing::debug!(from = &*from, ?ended, "connection ended before its first answer");
            return None;
        }
        _ = timeout(PLACE_HELD_MAX, answered) => {}
        () = stop.cancelled() => {}
    }

    Some(until_stopped(server, |mut server| server.shut_down(), from, stop))
}
