//! Connections to registries.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// The time for one of several addresses: the next one may answer.
const ADDRESS_TIME_MAX: Duration = Duration::from_millis(1500);
/// Searches for addresses at once. The system's search cannot be stopped, and without a name server it takes long.
const LOOKUPS_MAX: usize = 16;
static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);
/// Where Docker Engines have the certificates of private registries, in a folder for each.
const REGISTRY_CERTIFICATES: &str = "/etc/docker/certs.d";

/// A connection, with TLS or without.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Whether the host is this machine by its name.
pub fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_ipv4() && ip.is_loopback())
}

/// Trusts the CAs of this machine, and those that its engine trusts for the registry.
pub async fn tls(registry: &str) -> io::Result<TlsConnector> {
    let folder = Path::new(REGISTRY_CERTIFICATES).join(registry);
    let roots = tokio::task::spawn_blocking(move || roots(&folder)).await?;
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

fn roots(folder: &Path) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    // Those that cannot be read are missing, and then the error of the handshake says so.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    for file in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = file.path();
        if path.extension().is_some_and(|extension| extension == "crt")
            && let Ok(own) = CertificateDer::pem_file_iter(&path)
        {
            roots.add_parsable_certificates(own.flatten());
        }
    }
    roots
}

/// Connects to a host: with TLS, or without to this machine.
pub async fn connect(
    host: &str,
    port: u16,
    tls: Option<&TlsConnector>,
) -> io::Result<TokioIo<Box<dyn Stream>>> {
    // As in an address, an IPv6 address has brackets.
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut addrs = lookup(host.to_owned(), port).await?;
    if tls.is_none() {
        addrs.retain(|addr| addr.ip().is_loopback());
    }
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "it has no address");
    for addr in addrs {
        let stream = match timeout(ADDRESS_TIME_MAX, TcpStream::connect(addr)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                failure = error;
                continue;
            }
            Err(late) => {
                failure = late.into();
                continue;
            }
        };
        let Some(tls) = tls else { return Ok(TokioIo::new(Box::new(stream))) };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        return Ok(TokioIo::new(Box::new(tls.connect(name, stream).await?)));
    }
    Err(failure)
}

async fn lookup(host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    let turn = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let search = move || {
        // Held until the search ends, also when nobody waits for it any more.
        let _turn = turn;
        (host.as_str(), port).to_socket_addrs().map(Iterator::collect)
    };
    tokio::task::spawn_blocking(search).await?
}
