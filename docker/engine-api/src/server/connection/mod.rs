//! A client's connection to the Engine API: HTTP/1 with hijacking and half-close, or HTTP/2 with
//! prior knowledge (h2c).

mod hijack;
mod long_urls;
mod stream;

use std::{
    convert::Infallible,
    future::pending,
    pin::{Pin, pin},
};

use axum::{BoxError, body::Body};
use futures::FutureExt as _;
use http::Request;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use skep_listener::{HEAD_TIMEOUT, http1_builder, until_shutdown};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::sync::CancellationToken;

pub use self::hijack::{ContainerStreams, Hijacked};
use self::stream::{ClientStream, Io};
use super::{Server, StackDeploy};

/// Serves requests until the client leaves or `shutdown`.
pub async fn serve(
    server: Server,
    io: impl Io,
    shutdown: CancellationToken,
) -> Result<(), BoxError> {
    let accepted = shutdown.run_until_cancelled(timeout(HEAD_TIMEOUT, ClientStream::accept(io)));
    let Some(stream) = accepted.await else { return Ok(()) };
    let stream = stream??;
    let server = Server { stack_deploy: StackDeploy::default(), ..server };
    if stream.is_http2() {
        serve_http2(server, stream, shutdown).await?
    } else {
        serve_http1(server, stream, shutdown).await?
    }
    Ok(())
}

async fn serve_http1(
    server: Server,
    stream: ClientStream,
    shutdown: CancellationToken,
) -> hyper::Result<()> {
    // hyper gives a connection up only after an `Upgrade` header, which Docker does not require. So
    // a hijacking response bypasses hyper.
    let (hijack, mut hijacked) = mpsc::channel(1);
    let service = service_fn(move |request: Request<Incoming>| {
        let (server, hijack) = (server.clone(), hijack.clone());
        async move {
            let Ok(mut response) = server.answer(request.map(Body::new)).await;
            let Some(engine) = response.extensions_mut().remove::<Hijacked>() else {
                return Ok::<_, Infallible>(response);
            };
            let _ = hijack.send((engine, response.into_parts().0)).await;
            pending().await
        }
        .boxed()
    });
    let mut connection =
        http1_builder().half_close(true).serve_connection(TokioIo::new(stream.clone()), service);
    let served = until_shutdown(Pin::new(&mut connection), |c| c.graceful_shutdown(), &shutdown);
    let (engine, head) = tokio::select! {
        biased;
        ended = served => return ended,
        Some(hijacked) = hijacked.recv() => hijacked,
        () = stream.abandoned() => return Ok(()),
    };
    tokio::spawn(engine.tunnel(head, connection.into_parts().read_buf, stream));
    Ok(())
}

async fn serve_http2(
    server: Server,
    stream: ClientStream,
    shutdown: CancellationToken,
) -> hyper::Result<()> {
    let service = service_fn(move |request: Request<Incoming>| {
        server.clone().answer(request.map(Body::new)).boxed()
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    until_shutdown(pin!(connection), |c| c.graceful_shutdown(), &shutdown).await
}
