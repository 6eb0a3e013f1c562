//! Chooses the port that a manager listens on.
//!
//! Other nodes remember a manager's port, so it only changes when `--listen` says so.

use std::{io, net::SocketAddr, time::Duration};

use skep_ca::SecurityConfig;
use skep_proto::swarmkit::RaftMember;
use tokio::{
    net::UdpSocket,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use super::{NodeError, NodeFiles, remote::Remote};
use crate::config::{Address, Config, MANAGER_PORT, host_and_port};

/// The port of a manager that joins while the Docker Engine of its machine is still a manager.
pub const FALLBACK_PORT: u16 = 2378;
/// How long a start waits for the machine to have the saved listen address.
const INTERFACE_TIMEOUT: Duration = Duration::from_secs(120);
const INTERFACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Binds the listener of a manager, and saves its port.
pub struct PortBinder<'a> {
    pub config: &'a Config,
    pub files: &'a NodeFiles,
    pub security: &'a SecurityConfig,
}

impl PortBinder<'_> {
    /// Binds the port of the first manager of a new swarm.
    pub async fn for_init(&self) -> Result<Remote, NodeError> {
        self.bind(self.files.read_port().unwrap_or(MANAGER_PORT), None).await
    }

    /// Binds the port of a manager that joins the raft group. It tells the others its address, so
    /// it may use the fallback port.
    pub async fn for_join(&self) -> Result<Remote, NodeError> {
        let advertised = self.config.advertise.as_ref().and_then(|addr| addr.port);
        // Any other advertised port would lead to the program that has the default port.
        let may_fall_back = advertised.is_none_or(|port| port == FALLBACK_PORT);
        let port = self.files.read_port().unwrap_or(MANAGER_PORT);
        self.bind(port, (may_fall_back && port == MANAGER_PORT).then_some(FALLBACK_PORT)).await
    }

    /// Binds the port of a member of the raft group, which the others reach at `known`. Also
    /// returns whether the port has changed.
    pub async fn for_restart(&self, known: Option<&Address>) -> Result<(Remote, bool), NodeError> {
        self.wait_for_saved_ip().await;
        let previous = match (self.files.read_port(), known) {
            (None, Some(known)) => listen_port_of(known).await,
            (saved, _) => saved,
        };
        let mut remote = self.bind(previous.unwrap_or(MANAGER_PORT), None).await?;
        let port = remote.addr.port();
        let Some(previous) = previous.filter(|previous| *previous != port) else {
            return Ok((remote, false));
        };
        match remote.bind_previous(previous, self.security).await {
            Ok(()) => warn!(
                port,
                previous,
                "the listen port has changed; the previous one stays open until the next restart, so that nodes learn the \
                 new one. Update --advertise and the firewall, and restart only when all nodes are ready"
            ),
            Err(error) => warn!(
                port,
                previous,
                %error,
                "the listen port has changed and the previous one is unavailable, so nodes that know no other manager are \
                 cut off. Restart with the previous port, or join those nodes again"
            ),
        }
        Ok((remote, true))
    }

    /// Waits until the machine has the saved listen address. At boot, the interface of a VPN may
    /// get its address after the daemon has started.
    async fn wait_for_saved_ip(&self) {
        let saved = self.files.read_listen_ip().filter(|_| self.config.listen.is_none());
        let Some(ip) = saved else { return };
        let deadline = Instant::now() + INTERFACE_TIMEOUT;
        while UdpSocket::bind((ip, 0)).await.is_err() && Instant::now() < deadline {
            sleep(INTERFACE_CHECK_INTERVAL).await;
        }
    }

    /// Binds the address of `--listen`. Without one, binds `port`, or `fallback` if that is in use.
    async fn bind(&self, port: u16, fallback: Option<u16>) -> Result<Remote, NodeError> {
        let (mut addr, fallback) = match self.config.listen {
            Some(addr) => (addr, None),
            None => {
                self.files.check_listen_ip()?;
                (SocketAddr::new(self.config.listen_ip(), port), fallback)
            }
        };
        let mut bound = Remote::bind(addr, self.security).await;
        if let (Err(error), Some(fallback)) = (&bound, fallback)
            && error.kind() == io::ErrorKind::AddrInUse
        {
            info!(port, fallback, "the listen port is in use; trying the fallback port");
            addr.set_port(fallback);
            bound = Remote::bind(addr, self.security).await;
        }
        let mut remote = bound.map_err(|error| NodeError::Listen {
            addr: addr.to_string(),
            reason: format!("{error}; choose another --listen address, or stop what uses this one"),
        })?;
        remote.is_fallback = self.config.listen.is_none() && remote.addr.port() == FALLBACK_PORT;
        // A full disk must not keep a manager from starting.
        if self.files.read_port() != Some(remote.addr.port())
            && let Err(error) = self.files.write_port(remote.addr.port())
        {
            warn!(%error, "saving the listen port failed");
        }
        Ok(remote)
    }
}

/// Returns the port of the former manager on this machine, where the nodes of a restored swarm look
/// for it.
pub async fn former_port(config: &Config, members: &[RaftMember]) -> Option<u16> {
    if config.listen.is_some() {
        return None;
    }
    let mut port = None;
    for member in members.iter().filter_map(|member| host_and_port(&member.addr).ok()) {
        let is_here = match &config.advertise {
            Some(own) => own.host == member.host && own.port.is_none_or(|p| Some(p) == member.port),
            None => is_local(&member).await,
        };
        if is_here {
            // During a takeover, the lower port of a machine is its engine's.
            port = port.max(listen_port_of(&member).await);
        }
    }
    port
}

async fn is_local(addr: &Address) -> bool {
    UdpSocket::bind((addr.host.as_str(), 0)).await.is_ok()
}

/// Infers the listen port from the advertised address, for state folders of versions that did not
/// save it. The port of an address that is not on this machine may be translated by NAT, and then
/// says nothing.
async fn listen_port_of(advertised: &Address) -> Option<u16> {
    let port = advertised.port?;
    let is_listen_port = matches!(port, MANAGER_PORT | FALLBACK_PORT) || is_local(advertised).await;
    is_listen_port.then_some(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_behind_nat_is_not_taken_for_the_listen_port() {
        for (advertised, expected) in [
            ("127.0.0.1:12377", Some(12377)),
            ("192.0.2.200:12377", None),
            ("192.0.2.200:2378", Some(2378)),
        ] {
            let found = listen_port_of(&host_and_port(advertised).unwrap()).await;
            assert_eq!(found, expected, "{advertised}");
        }
    }
}
