//! gRPC channels over this crate's TLS, because tonic's own TLS does not support a verifier that
//! reloads itself.
//!
//! TCP detects unresponsive peers: see [`tcp_timeout`].

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use skep_host::net::Stream;
use tokio::io::AsyncBufReadExt as _;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint};

use crate::{distrust, tcp_timeout, tls::PeerName};

/// Timeout of a TCP connection including its TLS handshake. Short, because the latency to managers
/// is low and the caller has others to try.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a manager's first bytes after the handshake.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(1);

/// Flow control window of a stream.
const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// Flow control window of a connection. Much larger than a stream's, because a manager forwards the
/// streams of thousands of workers over one connection, and a few that are not read must not block
/// the others.
const CONNECTION_WINDOW_BYTES: u32 = 64 * 1024 * 1024;

/// Maximum cancelled calls that may still be answered. A follower forwards the calls of thousands
/// of workers over one connection, and all time out if the leader does not answer for a while. With
/// a lower limit, their late answers would close the connection, and with it all other calls.
const CANCELLED_CALLS_MAX: usize = 65_536;
/// How long late answers to cancelled calls are tolerated.
const CANCELLED_CALLS_KEPT: Duration = Duration::from_secs(30);

/// Why a channel cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Not a valid address.
    #[error("{addr:?} is not an address: expected HOST:PORT")]
    Address {
        /// The given address.
        addr: String,
    },
    /// The connection or TLS handshake failed.
    #[error("cannot connect to {addr}")]
    Connect {
        /// The address.
        addr: String,
        /// The transport's error. Its sources say more.
        source: tonic::transport::Error,
    },
}

/// Settings for connections to managers over TCP: the TLS configuration and the name to verify.
#[derive(Clone)]
pub struct Dial {
    tls: Arc<ClientConfig>,
    name: PeerName,
}

impl Dial {
    /// Creates the settings for connections that use this TLS configuration and verify this name.
    pub fn new(tls: Arc<ClientConfig>, name: PeerName) -> Dial {
        Dial { tls, name }
    }

    /// Connects to `HOST:PORT` now. Cancel-safe.
    pub async fn connect(&self, addr: &str) -> Result<Channel, ConnectError> {
        let endpoint = endpoint(addr)?;
        let connecting = endpoint.connect_with_connector(self.connector(addr));
        connecting.await.map_err(|source| ConnectError::Connect { addr: addr.to_owned(), source })
    }

    /// Returns a channel to `HOST:PORT` that connects on first use, and reconnects when the
    /// connection was lost.
    pub fn connect_lazy(&self, addr: &str) -> Result<Channel, ConnectError> {
        Ok(endpoint(addr)?.connect_with_connector_lazy(self.connector(addr)))
    }

    fn connector(
        &self,
        addr: &str,
    ) -> impl tower::Service<
        Uri,
        Response = TokioIo<TlsStream<Stream>>,
        Error = io::Error,
        Future = impl Future<Output = io::Result<TokioIo<TlsStream<Stream>>>> + Send + use<>,
    > + Send
    + use<> {
        let addr: Arc<str> = addr.into();
        let dial = self.clone();
        tower::service_fn(move |_: Uri| {
            let (addr, dial) = (Arc::clone(&addr), dial.clone());
            async move {
                let connecting = async {
                    let tcp = Stream::connect(&addr).await?;
                    if let Stream::Tcp(tcp) = &tcp {
                        tcp.set_nodelay(true)?;
                        tcp_timeout::set(tcp)?;
                    }

                    let connector = TlsConnector::from(dial.tls);
                    let connected = connector.connect(dial.name.server_name(), tcp).await;
                    let mut stream = connected.map_err(distrust::explain)?;
                    accepted(&mut stream).await.map_err(distrust::explain)?;
                    io::Result::Ok(stream)
                };

                let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting)
                    .await
                    .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "connect timed out"))??;
                Ok(TokioIo::new(stream))
            }
        })
    }
}

/// Waits until the manager has accepted this node's certificate.
///
/// With TLS 1.3 the client's handshake completes before the server has checked the certificate, so
/// a rejection would later look like any broken connection. HTTP/2 servers send their settings
/// first, which shows acceptance. If nothing arrives in time, the connection is used anyway.
async fn accepted(stream: &mut TlsStream<Stream>) -> io::Result<()> {
    match tokio::time::timeout(FIRST_BYTES_TIMEOUT, stream.fill_buf()).await {
        Ok(Ok([])) => Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "the manager closed the connection at once",
        )),
        Ok(Err(error)) => Err(error),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

/// Returns a plaintext channel to a control socket, connected on first use. The socket is protected
/// by its file mode.
pub fn unix(path: &Path) -> Channel {
    let path: PathBuf = path.to_owned();
    let connector = tower::service_fn(move |_: Uri| {
        let path = path.clone();
        async move { io::Result::Ok(TokioIo::new(Stream::connect_unix(&path).await?)) }
    });
    Endpoint::from_static("http://control.sock").connect_with_connector_lazy(connector)
}

/// Returns a channel to a control socket that accepts TLS only, like SwarmKit's. No certificate is
/// verified.
pub fn unix_tls(path: &Path) -> Channel {
    let path: PathBuf = path.to_owned();
    let tls = crate::tls::unverified_client_config();
    let connector = tower::service_fn(move |_: Uri| {
        let (path, tls) = (path.clone(), Arc::clone(&tls));
        async move {
            let stream = Stream::connect_unix(&path).await?;
            let connecting =
                TlsConnector::from(tls).connect(PeerName::Manager.server_name(), stream);
            io::Result::Ok(TokioIo::new(connecting.await?))
        }
    });
    Endpoint::from_static("http://control.sock").connect_with_connector_lazy(connector)
}

/// Builds the endpoint for `HOST:PORT`. Its scheme is `http`, because tonic treats our connector as
/// a plaintext one.
fn endpoint(addr: &str) -> Result<Endpoint, ConnectError> {
    let invalid = || ConnectError::Address { addr: addr.to_owned() };
    let (_, port) = addr.rsplit_once(':').ok_or_else(invalid)?;
    port.parse::<u16>().map_err(|_| invalid())?;
    let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(|_| invalid())?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_concurrent_reset_streams(CANCELLED_CALLS_MAX)
        .http2_reset_stream_duration(CANCELLED_CALLS_KEPT)
        .http2_max_local_error_reset_streams(CANCELLED_CALLS_MAX))
}
