//! What the gateway needs from the node: its identity, its TLS configuration, and the removed
//! nodes.

use std::sync::Arc;

/// This node's identity, from its current certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnIdentity {
    /// The node ID, which is the common name (CN) of the node's certificate.
    pub node_id: Arc<str>,
    /// The cluster ID, which is the organization (O) of the node's certificate. All callers must
    /// have the same one.
    pub cluster_id: Arc<str>,
    /// The organizational units (OUs) of the node's certificate, which name its role.
    pub units: Arc<[String]>,
    /// `host:port` of this node: the advertised address, else the listen address, else
    /// `127.0.0.1:0`.
    pub addr: Arc<str>,
}

/// Provides this node's identity, which changes with its certificate.
pub trait IdentitySource: Send + Sync + 'static {
    /// The current identity; `None` before the node has a certificate.
    fn identity(&self) -> Option<Arc<OwnIdentity>>;
}

/// A fixed identity.
impl IdentitySource for Arc<OwnIdentity> {
    fn identity(&self) -> Option<Arc<OwnIdentity>> {
        Some(self.clone())
    }
}

/// Provides the TLS configuration for the next handshake, so that certificates and roots can be
/// replaced while the listener runs.
pub trait ServerTls: Send + Sync + 'static {
    /// The current configuration: optional client certificates, `h2` only, no session resumption.
    /// `None` before the node has a certificate.
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>>;
}

/// Knows which nodes were removed or demoted while their certificates are still valid.
pub trait Blacklist: Send + Sync + 'static {
    /// Whether the node was removed. Called for every remote request: must not block.
    fn is_removed(&self, node_id: &str) -> bool;

    /// Whether the node is a worker now, whatever its certificate says; a demoted manager may keep
    /// its old one. Called for every remote request that requires a manager: must not block.
    fn is_demoted(&self, node_id: &str) -> bool;
}
