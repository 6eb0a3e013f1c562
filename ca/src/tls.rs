//! TLS configuration that reloads itself. Each configuration is built once; every handshake uses
//! the current certificate, key and roots of its [`SecurityConfig`]. Existing connections are not
//! affected.
//!
//! Host names and addresses are never verified: a node's identity is in its certificate, and
//! managers' certificates contain fixed names.

mod client;
mod server;

use std::{sync::Arc, time::SystemTime};

use arc_swap::ArcSwap;
use bytes::Bytes;
use rustls::{ClientConfig, ServerConfig, sign::CertifiedKey};
use rustls_pki_types::ServerName;
use skep_proto::swarmkit::NodeTlsInfo;
use tokio::sync::watch;

use crate::{
    Clock, Identity, NodeKey, RootCa,
    certificate::Certificate,
    identity::{CA, IdentityError, MANAGER},
    root::VerifyError,
};
pub(crate) use client::client_config_under;
pub use client::{anonymous_client_config, unverified_client_config};

/// HTTP/2, which gRPC peers require.
const ALPN: &[u8] = b"h2";

/// The name to verify in a connection to a manager. Every manager's certificate contains both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerName {
    /// `swarm-manager`: for all normal connections.
    Manager,
    /// `swarm-ca`: for certificate requests without a client certificate, and for the unlock key.
    Ca,
}

impl PeerName {
    /// Returns the server name to verify in the TLS handshake.
    pub fn server_name(self) -> ServerName<'static> {
        let name = match self {
            PeerName::Manager => MANAGER,
            PeerName::Ca => CA,
        };
        ServerName::try_from(name).expect("both names are valid DNS names")
    }
}

/// Why credentials or a root are rejected. The previous ones stay in use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    /// The certificate is not valid under the root.
    #[error("node certificate refused")]
    Verify(#[from] VerifyError),
    /// The certificate has no valid identity.
    #[error("node certificate names no node")]
    Identity(#[from] IdentityError),
    /// The key does not match the certificate.
    #[error("private key does not belong to the node certificate")]
    KeyMismatch,
}

/// A node's certificate chain and key.
#[derive(Clone)]
pub struct Credentials {
    pem: Bytes,
    chain: Arc<[Certificate]>,
    identity: Identity,
    key: NodeKey,
    certified: Arc<CertifiedKey>,
}

impl Credentials {
    /// Builds credentials from a PEM chain, leaf first, and the leaf's key. The chain is verified
    /// later, by [`SecurityConfig`].
    pub fn new(chain_pem: Bytes, key: NodeKey) -> Result<Credentials, SecurityError> {
        let chain = Certificate::from_pem(&chain_pem)
            .map_err(|error| VerifyError::Untrusted(error.to_string()))?;
        if chain[0].public_key != key.public_key() {
            return Err(SecurityError::KeyMismatch);
        }
        let identity = Identity::from_certificate(&chain[0].der)?;
        let der = chain.iter().map(|certificate| certificate.der.clone()).collect();
        let certified = Arc::new(CertifiedKey::new(der, key.signing_key()));
        Ok(Credentials { pem: chain_pem, chain: chain.into(), identity, key, certified })
    }

    /// Returns the PEM chain, exactly as it was loaded.
    pub fn pem(&self) -> &Bytes {
        &self.pem
    }

    /// Returns the parsed chain, leaf first.
    pub fn chain(&self) -> &[Certificate] {
        &self.chain
    }

    /// Returns the identity in the leaf.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns the leaf's private key.
    pub fn key(&self) -> &NodeKey {
        &self.key
    }

    /// Returns the start and end of the leaf's validity period.
    pub fn validity(&self) -> (SystemTime, SystemTime) {
        (self.chain[0].not_before, self.chain[0].not_after)
    }

    /// Returns whether `now` is within the leaf's validity period.
    pub fn is_valid_at(&self, now: SystemTime) -> bool {
        self.chain[0].is_valid_at(now)
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credentials({:?})", self.identity)
    }
}

/// A running node's identity and trusted root. Clones share them. Changes apply to all later
/// handshakes.
#[derive(Clone)]
pub struct SecurityConfig {
    inner: Arc<Inner>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

struct Inner {
    current: ArcSwap<Current>,
    changed: watch::Sender<u64>,
    /// Serializes changes, so that a new certificate and a new root are checked against each other.
    swapping: parking_lot::Mutex<()>,
    clock: Clock,
}

#[derive(Clone)]
struct Current {
    credentials: Credentials,
    root: RootCa,
    server_verifier: Arc<rustls::client::WebPkiServerVerifier>,
    /// Cached, because computing it verifies a signature, and agents read it often.
    tls_info: NodeTlsInfo,
}

/// Builds a node's TLS information: the trusted root bundle, and the issuer of its certificate.
fn tls_info(root: &RootCa, credentials: &Credentials) -> NodeTlsInfo {
    let issuer = root.issuer_of(credentials.chain());
    NodeTlsInfo {
        trust_root: root.pem().clone(),
        cert_issuer_subject: issuer.map(|c| c.subject.clone()).unwrap_or_default(),
        cert_issuer_public_key: issuer.map(|c| c.public_key.clone()).unwrap_or_default(),
    }
}

impl Inner {
    fn load(&self) -> Arc<Current> {
        self.current.load_full()
    }
}

impl SecurityConfig {
    /// Loads an identity. A certificate that has expired or is not valid yet is accepted, so that
    /// the node can start, and replace it or report the problem. Its handshakes fail until then.
    pub fn new(
        root: RootCa,
        credentials: Credentials,
        clock: Clock,
    ) -> Result<SecurityConfig, SecurityError> {
        let (not_before, not_after) = credentials.validity();
        root.verify(credentials.chain(), clock.now().max(not_before).min(not_after))?;
        let server_verifier = client::verifier(&root)?;
        let tls_info = tls_info(&root, &credentials);
        let current = Current { credentials, root, server_verifier, tls_info };
        let inner = Arc::new(Inner {
            current: ArcSwap::from_pointee(current),
            changed: watch::Sender::new(0),
            swapping: parking_lot::Mutex::new(()),
            clock,
        });
        let server = server::config(&inner);
        let client = client::config(&inner);
        Ok(SecurityConfig { inner, server, client })
    }

    /// Returns this node's current identity.
    pub fn identity(&self) -> Identity {
        self.inner.load().credentials.identity
    }

    /// Returns the current certificate and key.
    pub fn credentials(&self) -> Credentials {
        self.inner.load().credentials.clone()
    }

    /// Returns the current root.
    pub fn root(&self) -> RootCa {
        self.inner.load().root.clone()
    }

    /// Returns the clock that certificate validity is checked against.
    pub fn clock(&self) -> &Clock {
        &self.inner.clock
    }

    /// Returns the TLS information for the node description: the trusted root bundle, and the
    /// issuer of the certificate.
    pub fn tls_info(&self) -> NodeTlsInfo {
        self.inner.load().tls_info.clone()
    }

    /// Replaces the certificate and key, if they are valid under the current root.
    pub fn replace_credentials(&self, credentials: Credentials) -> Result<(), SecurityError> {
        self.swap(|current| current.credentials = credentials)
    }

    /// Replaces the root, if the current certificate is valid under the new one.
    pub fn replace_root(&self, root: RootCa) -> Result<(), SecurityError> {
        let server_verifier = client::verifier(&root)?;
        self.swap(|current| {
            current.root = root;
            current.server_verifier = server_verifier;
        })
    }

    fn swap(&self, change: impl FnOnce(&mut Current)) -> Result<(), SecurityError> {
        let _swapping = self.inner.swapping.lock();
        let mut next = Current::clone(&self.inner.load());
        change(&mut next);
        next.root.verify(next.credentials.chain(), self.inner.clock.now())?;
        next.tls_info = tls_info(&next.root, &next.credentials);
        self.inner.current.store(Arc::new(next));
        self.inner.changed.send_modify(|generation| *generation += 1);
        Ok(())
    }

    /// Returns a receiver of a counter that increases whenever the certificate or root is replaced.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.inner.changed.subscribe()
    }

    /// Resolves when the certificate or root has been replaced since the call. Cancel-safe.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut changes = self.watch();
        changes.mark_unchanged();
        async move {
            // An error means that the configuration was dropped, so it will never change.
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns the configuration for listeners: TLS 1.2 and later, ALPN h2, this node's certificate
    /// for any requested name, optional client certificates. Session resumption is off, because a
    /// resumed session would not be verified again after a rotation.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// Returns the configuration for connections to managers. It presents this node's certificate,
    /// and verifies the manager's under the current root. The caller chooses the name to verify:
    /// see [`PeerName`].
    pub fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }
}

impl std::fmt::Debug for SecurityConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let current = self.inner.load();
        write!(f, "SecurityConfig({:?}, {:?})", current.credentials.identity, current.root)
    }
}
