//! The addresses on which a starting manager listens, and which it advertises.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use skep_ca::SecurityConfig;

use super::NodeStarter;
use crate::{
    address::default_route,
    node::{NodeError, port::PortBinder},
};

impl NodeStarter<'_> {
    /// Chooses the host to advertise, or returns `None` if the operator has configured one.
    /// `towards` is the address of another manager, if one is known.
    pub(super) async fn advertise_ip(
        &self,
        towards: Option<&str>,
    ) -> Result<Option<String>, NodeError> {
        let listen = self.config.listen_ip();
        if self.config.advertise.is_some() {
            return Ok(None);
        }
        if !listen.is_unspecified() {
            return Ok(Some(host(listen)));
        }
        // A joiner lets the leader take the address that its request comes from.
        if towards.is_some() {
            return Ok(Some(host(listen)));
        }

        let mut route = default_route(listen).await;
        if route.is_err() {
            // The manager listens on both families, and the machine may have only IPv6.
            route = default_route(Ipv6Addr::UNSPECIFIED.into()).await.or(route);
        }
        match route {
            Ok(ip) => Ok(Some(host(ip))),
            Err(error) => Err(NodeError::Advertise {
                reason: format!("the machine has no default route: {error}"),
            }),
        }
    }

    pub(super) fn port_binder<'a>(&'a self, security: &'a SecurityConfig) -> PortBinder<'a> {
        PortBinder { config: self.config, files: &self.files, security }
    }

    /// Returns the `host:port` to advertise, once the port is bound.
    pub(super) fn advertise(&self, ip: Option<String>, listen: SocketAddr) -> String {
        let port = listen.port();
        match (&self.config.advertise, ip) {
            (Some(advertise), _) => advertise.with_default_port(port),
            (None, Some(ip)) => format!("{ip}:{port}"),
            (None, None) => listen.to_string(),
        }
    }
}

/// Formats an IP address for use before a port.
fn host(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

#[cfg(test)]
mod tests {
    use skep_ca::Clock;

    use super::*;
    use crate::{
        node::NodeFiles,
        testing::{address, config},
    };

    #[tokio::test]
    async fn a_manager_chooses_its_host_only_if_neither_the_operator_nor_the_leader_does() {
        let folder = tempfile::tempdir().unwrap();
        for (listen, configured, towards, chosen, advertised) in [
            ("10.0.0.1:2377", None, None, Some("10.0.0.1"), "10.0.0.1:2377"),
            ("[fd00::1]:2377", None, None, Some("[fd00::1]"), "[fd00::1]:2377"),
            // Behind NAT, the configured address decides whether networks are encrypted.
            ("10.0.0.1:2377", Some("203.0.113.1"), None, None, "203.0.113.1:2377"),
            // The leader replaces the unspecified address, so a joiner needs no default route.
            ("0.0.0.0:2377", None, Some("10.0.0.2:2377"), Some("0.0.0.0"), "0.0.0.0:2377"),
        ] {
            let listen: SocketAddr = listen.parse().unwrap();
            let mut config = config(folder.path());
            config.listen = Some(listen);
            config.advertise = configured.map(|ip| address(ip.parse().unwrap()));
            let files = NodeFiles::new(&config.state_dir);
            let starter = NodeStarter { config: &config, files, clock: Clock::system() };

            let host = starter.advertise_ip(towards).await.unwrap();

            assert_eq!(host.as_deref(), chosen, "{advertised}");
            assert_eq!(starter.advertise(host, listen), advertised);
        }
    }
}
