//! The caller of a request: set by the gateway from the connection and the metadata, read by
//! services from the request's extensions.
//!
//! A `Caller` in the extensions is authenticated and authorized for the method. Services only check
//! rules specific to the method, such as that a worker may only report about itself.

use std::{net::IpAddr, sync::Arc};

/// The OU of a worker's certificate.
pub const WORKER_UNIT: &str = "swarm-worker";
/// The OU of a manager's certificate.
pub const MANAGER_UNIT: &str = "swarm-manager";

/// How a caller was authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallerKind {
    /// Not authenticated: no certificate, or one that is not accepted here. May only call methods
    /// that are open to everyone.
    Anonymous,
    /// Authenticated by the client certificate of the TLS connection.
    Certificate,
    /// By another manager of this cluster, which has verified the caller's certificate and
    /// forwarded the call.
    Forwarded {
        /// The node id of that manager.
        by: Arc<str>,
    },
    /// By the permissions of the control socket. The caller counts as this node itself.
    Local,
}

/// The identity of a caller. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The CN of the certificate; empty for an anonymous caller.
    pub node_id: Arc<str>,
    /// The O of the certificate; empty for an anonymous caller.
    pub cluster_id: Arc<str>,
    /// The OUs of the certificate, in order. Use [`Caller::is_manager`] and [`Caller::is_worker`]
    /// to check roles.
    pub units: Arc<[String]>,
    /// `ip:port` of the caller, as seen by the manager that received the call first. On the control
    /// socket: the address that this node advertises.
    pub remote_addr: Arc<str>,
    /// How the caller was authenticated.
    pub kind: CallerKind,
}

impl Caller {
    /// An unauthenticated caller.
    pub fn anonymous(remote_addr: impl Into<Arc<str>>) -> Self {
        Self {
            node_id: "".into(),
            cluster_id: "".into(),
            units: Arc::new([]),
            remote_addr: remote_addr.into(),
            kind: CallerKind::Anonymous,
        }
    }

    /// Whether the caller is unauthenticated.
    pub fn is_anonymous(&self) -> bool {
        self.kind == CallerKind::Anonymous
    }

    /// Whether the certificate is a manager's.
    pub fn is_manager(&self) -> bool {
        self.has_unit(MANAGER_UNIT)
    }

    /// Whether the certificate is a worker's.
    pub fn is_worker(&self) -> bool {
        self.has_unit(WORKER_UNIT)
    }

    /// Returns the caller's IP address, or `None` if `remote_addr` is not `ip:port`.
    pub fn remote_ip(&self) -> Option<IpAddr> {
        let (host, _) = self.remote_addr.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        // Go includes an IPv6 zone by name, which has no meaning on another machine.
        host.split('%').next()?.parse().ok()
    }

    fn has_unit(&self, unit: &str) -> bool {
        self.units.iter().any(|u| u == unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ip_of_an_address_is_found_in_every_form_that_peers_write() {
        let ip = |addr: &str| Caller::anonymous(addr).remote_ip().map(|ip| ip.to_string());
        assert_eq!(ip("10.0.0.1:2377").as_deref(), Some("10.0.0.1"));
        assert_eq!(ip("[::1]:2377").as_deref(), Some("::1"));
        assert_eq!(ip("[fe80::1%eth0]:2377").as_deref(), Some("fe80::1"));
        assert_eq!(ip(""), None);
        assert_eq!(ip("@"), None);
        assert_eq!(ip("host:1"), None);
    }
}
