//! Serves the Engine API on a listener.

use axum::serve::Listener;
use skep_listener::accept;
use tokio_util::sync::CancellationToken;

use super::{Server, connection};

/// Serves Docker's Engine API to the connections of a listener until `shutdown`, and lets requests in progress end.
pub async fn serve(server: Server, listener: impl Listener, shutdown: CancellationToken) {
    accept(listener, &shutdown, |io| connection::serve(server.clone(), io, shutdown.clone())).await;
}
