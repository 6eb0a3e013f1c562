//! Implements the gateway's TLS and connection traits for [`SecurityConfig`].

use std::sync::Arc;

use skep_ca::{PeerName, SecurityConfig, connect};
use tonic::transport::Channel;

use crate::{
    identity::ServerTls,
    pool::{Dial, DialError},
};

/// A protocol name that managers offer after `h2`, and no server chooses. It tells them from workers before the handshake,
/// and proves nothing.
pub(crate) const MANAGER_ALPN: &[u8] = b"skep-manager";

impl ServerTls for SecurityConfig {
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        Some(SecurityConfig::server_config(self))
    }
}

/// Connects to other managers with this node's certificate, and verifies theirs.
impl Dial for SecurityConfig {
    fn dial(&self, addr: &str) -> Result<Channel, DialError> {
        let mut tls = self.client_config();
        Arc::make_mut(&mut tls).alpn_protocols.push(MANAGER_ALPN.to_vec());
        connect::Dial::new(tls, PeerName::Manager)
            .connect_lazy(addr)
            .map_err(|_| DialError::InvalidAddress { addr: addr.to_owned() })
    }
}
