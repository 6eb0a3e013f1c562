//! TLS for servers whose certificates are not those of the swarm.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use axum::serve::Listener;
use rustls::{
    ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::WebPkiClientVerifier,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
pub use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use zeroize::Zeroizing;

/// Timeout for a client's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent handshakes.
const HANDSHAKES_MAX: usize = 64;

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read.
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// A file is not text.
    #[error("cannot read {}: {source}", path.display())]
    Text { path: PathBuf, source: skep_input::TextError },
    /// A file without content.
    #[error("{} is empty", .0.display())]
    Empty(PathBuf),
    /// A file without a certificate.
    #[error("{} has no certificate in PEM form", .0.display())]
    NoCertificate(PathBuf),
    /// A file without a private key.
    #[error("{} has no private key in PEM form", .0.display())]
    NoKey(PathBuf),
    /// A certificate that cannot be trusted as a CA.
    #[error("{} is no CA: {source}", path.display())]
    NoCa { path: PathBuf, source: rustls::Error },
    /// The CA cannot verify clients.
    #[error("{} cannot verify clients: {source}", path.display())]
    Verifier { path: PathBuf, source: rustls::server::VerifierBuilderError },
    /// The certificate does not fit the key, or cannot be used.
    #[error("the certificate {} cannot be used with its key: {source}", path.display())]
    Unusable { path: PathBuf, source: rustls::Error },
}

/// Reads the certificates of a PEM file; there is at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(TlsError::NoCertificate(path.to_owned())),
    }
}

/// Accepts TLS connections with a certificate and its key. With `client_ca`, clients need a
/// certificate of that CA.
pub fn acceptor(
    certificate: &Path,
    key: &Path,
    client_ca: Option<&Path>,
) -> Result<TlsAcceptor, TlsError> {
    let config = config_builder();
    let config = match client_ca {
        None => config.with_no_client_auth(),
        Some(path) => {
            let mut roots = RootCertStore::empty();
            for root in certificates(path)? {
                let added = roots.add(root);
                added.map_err(|source| TlsError::NoCa { path: path.to_owned(), source })?;
            }
            let clients =
                WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build();
            let clients =
                clients.map_err(|source| TlsError::Verifier { path: path.to_owned(), source })?;
            config.with_client_cert_verifier(clients)
        }
    };
    let chain = certificates(certificate)?;
    let secret =
        PrivateKeyDer::from_pem_slice(&read(key)?).map_err(|_| TlsError::NoKey(key.to_owned()))?;
    let config = config.with_single_cert(chain, secret);
    let config =
        config.map_err(|source| TlsError::Unusable { path: certificate.to_owned(), source })?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn config_builder() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
}

/// Accepts TLS connections only of the client that has the self-signed certificate `client`.
pub fn acceptor_for(
    client: CertificateDer<'static>,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
) -> Result<TlsAcceptor, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add(client)?;
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build();
    let clients = clients.map_err(|error| rustls::Error::General(error.to_string()))?;
    let config = config_builder().with_client_cert_verifier(clients);
    Ok(TlsAcceptor::from(Arc::new(config.with_single_cert(vec![certificate], key)?)))
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let bytes = fs::read(path).map(Zeroizing::new);
    let bytes = bytes.map_err(|source| TlsError::Read { path: path.to_owned(), source })?;
    if bytes.trim_ascii().is_empty() {
        return Err(TlsError::Empty(path.to_owned()));
    }
    let text = skep_input::to_utf8(&bytes);
    text.map_err(|source| TlsError::Text { path: path.to_owned(), source })
}

/// Accepts TLS connections. Handshakes run concurrently, so that a slow client does not block
/// others.
pub struct TlsListener {
    listener: TcpListener,
    tls: TlsAcceptor,
    handshakes: JoinSet<Option<(TlsStream<TcpStream>, SocketAddr)>>,
}

impl TlsListener {
    /// Accepts the connections of `listener` with `tls`.
    pub fn new(listener: TcpListener, tls: TlsAcceptor) -> TlsListener {
        TlsListener { listener, tls, handshakes: JoinSet::new() }
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let is_full = self.handshakes.len() >= HANDSHAKES_MAX;
            tokio::select! {
                (stream, addr) = Listener::accept(&mut self.listener), if !is_full => {
                    let handshake = timeout(HANDSHAKE_TIMEOUT, self.tls.accept(stream));
                    // A failed handshake affects only its client, so it is ignored.
                    self.handshakes.spawn(async move { Some((handshake.await.ok()?.ok()?, addr)) });
                }
                Some(Ok(Some(accepted))) = self.handshakes.join_next() => return accepted,
            }
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}
