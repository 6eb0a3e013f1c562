//! Users share the port of nodes. They get another certificate, from another CA, and never reach
//! the gateway of nodes.

use std::{net::IpAddr, sync::Arc};

use futures::future::BoxFuture;
use skep_host::net::Stream;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

/// Maximum connections of users.
pub const USER_CONNECTIONS_MAX: usize = 2_048;

/// Serves the clients of the remote listener that are users rather than nodes.
pub trait UserPort: Send + Sync + 'static {
    /// Returns the TLS configuration for users, or `None` while the swarm has none.
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>>;

    /// Serves a connection until the client closes it, or until shortly after `stop`.
    fn serve(
        &self,
        stream: TlsStream<Stream>,
        from: IpAddr,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()>;
}
