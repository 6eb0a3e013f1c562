//! Serves the Engine API on a listener.

use axum::serve::Listener;
use skep_listener::accept;
use tokio_util::sync::CancellationToken;

use super::{Server, connection};

/// Serves Docker's Engine API to the connections of a listener until `shutdown`, and lets requests
/// in progress end.
pub async fn serve(server: Server, listener: impl Listener, shutdown: CancellationToken) {
    serve_per_connection(|_| server.clone(), listener, shutdown).await;
}

/// Serves like [`serve`], but calls `server` to get the server for each connection.
pub async fn serve_per_connection<L: Listener>(
    server: impl Fn(&L::Io) -> Server,
    listener: L,
    shutdown: CancellationToken,
) {
    accept(listener, &shutdown, |io| connection::serve(server(&io), io, shutdown.clone())).await;
}
