//! Makes the control socket of a stock manager, which speaks TLS, usable for `skep`, which does
//! not.

use std::path::Path;

use hyper::{Request, body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tokio::{net::UnixListener, task::JoinSet};
use tonic::{body::Body, transport::Channel};
use tower::ServiceExt as _;

/// Forwards calls at `socket` to the manager, until the result is dropped.
pub fn serve(socket: &Path, manager: Channel) -> JoinSet<()> {
    let listener = UnixListener::bind(socket).unwrap();
    let mut serving = JoinSet::new();
    serving.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let manager = manager.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                manager.clone().oneshot(request.map(Body::new))
            });
            connections.spawn(async move {
                let server = auto::Builder::new(TokioExecutor::new());
                // The client closes the connection when it is done.
                let _ = server.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    serving
}
