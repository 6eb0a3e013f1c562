//! Implements the gateway's TLS and connection traits for [`SecurityConfig`].

use std::sync::Arc;

use skep_ca::{PeerName, SecurityConfig, connect};
use tonic::transport::Channel;

use crate::{
    identity::ServerTls,
    pool::{Dial, DialError},
};

/// An ALPN protocol name that managers offer after `h2`, and no server selects. It distinguishes
/// them from workers before the handshake is complete, but does not authenticate them.
pub(crate) const MANAGER_ALPN: &[u8] = b"skep-manager";
/// An ALPN protocol name that marks connections of the raft transport. They offer `MANAGER_ALPN`
/// too.
pub(crate) const RAFT_ALPN: &[u8] = b"skep-raft";

/// Marks a worker's connection for the data of one call to a container. It gets large flow control
/// windows.
pub const BULK_ALPN: &[u8] = b"skep-bulk";

impl ServerTls for SecurityConfig {
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        Some(SecurityConfig::server_config(self))
    }
}

/// Connects to other managers with this node's certificate, and verifies theirs.
impl Dial for SecurityConfig {
    fn dial(&self, addr: &str) -> Result<Channel, DialError> {
        dial(self, addr, &[MANAGER_ALPN])
    }
}

/// Connects to other managers for the raft transport, and marks the connections as such: see
/// [`RemoteListener::with_raft_runtime`](crate::RemoteListener::with_raft_runtime).
pub struct RaftDial(pub SecurityConfig);

impl Dial for RaftDial {
    fn dial(&self, addr: &str) -> Result<Channel, DialError> {
        dial(&self.0, addr, &[MANAGER_ALPN, RAFT_ALPN])
    }
}

fn dial(security: &SecurityConfig, addr: &str, protocols: &[&[u8]]) -> Result<Channel, DialError> {
    let mut tls = security.client_config();
    Arc::make_mut(&mut tls).alpn_protocols.extend(protocols.iter().map(|name| name.to_vec()));
    connect::Dial::new(tls, PeerName::Manager)
        .connect_lazy(addr)
        .map_err(|_| DialError::InvalidAddress { addr: addr.to_owned() })
}
