//! How a call reached a daemon.

use std::{fmt, net::IpAddr, sync::Arc};

/// The first word of the dashboard's `user-agent`, by which a daemon tells it from other clients of
/// the control socket.
pub const DASHBOARD_USER_AGENT: &str = "skep-dashboard";

/// How a call reached a daemon, and what is known about the client there. It is an extension of the
/// request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entrance {
    /// The control socket.
    ControlSocket,
    /// The dashboard, through the control socket. Any client of that socket can claim this.
    Dashboard,
    /// The Engine API on a unix socket.
    DockerSocket,
    /// The Engine API on a loopback port without TLS.
    DockerTcp,
    /// The Engine API on a port with TLS.
    DockerTls {
        /// The subject of the client's verified certificate, such as `CN=alice, O=ops`.
        subject: Arc<str>,
    },
    /// The Engine API on the socket that has only the role `discovery`.
    DiscoverySocket,
    /// The Engine API on the manager's port.
    DockerRemote(IpAddr),
    /// A user's gRPC call on the manager's port.
    Remote(IpAddr),
    /// The daemon made the call itself, without a client.
    Daemon,
}

impl Entrance {
    /// Reads what [`Display`](fmt::Display) writes. `None` for an entrance of a later version.
    pub fn parse(text: &str) -> Option<Entrance> {
        Some(match text {
            "control-socket" => Entrance::ControlSocket,
            "dashboard" => Entrance::Dashboard,
            "docker-socket" => Entrance::DockerSocket,
            "docker-tcp" => Entrance::DockerTcp,
            "daemon" => Entrance::Daemon,
            "discovery-socket" => Entrance::DiscoverySocket,
            _ => match text.split_once(':')? {
                ("docker-tls", subject) => Entrance::DockerTls { subject: subject.into() },
                ("docker-remote", addr) => Entrance::DockerRemote(addr.parse().ok()?),
                ("remote", addr) => Entrance::Remote(addr.parse().ok()?),
                _ => return None,
            },
        })
    }

    /// The address of a client on the manager's port.
    pub fn remote_addr(&self) -> Option<IpAddr> {
        match self {
            Entrance::DockerRemote(addr) | Entrance::Remote(addr) => Some(*addr),
            _ => None,
        }
    }
}

impl fmt::Display for Entrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entrance::ControlSocket => f.write_str("control-socket"),
            Entrance::Dashboard => f.write_str("dashboard"),
            Entrance::DockerSocket => f.write_str("docker-socket"),
            Entrance::DockerTcp => f.write_str("docker-tcp"),
            Entrance::DockerTls { subject } => write!(f, "docker-tls:{subject}"),
            Entrance::DiscoverySocket => f.write_str("discovery-socket"),
            Entrance::DockerRemote(addr) => write!(f, "docker-remote:{addr}"),
            Entrance::Remote(addr) => write!(f, "remote:{addr}"),
            Entrance::Daemon => f.write_str("daemon"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Entrance::*, *};

    #[test]
    fn every_entrance_is_read_as_it_was_written() {
        let tls = DockerTls { subject: "CN=zoë: ops".into() };
        for entrance in [ControlSocket, Dashboard, DockerSocket, DockerTcp, tls, Daemon] {
            assert_eq!(Entrance::parse(&entrance.to_string()), Some(entrance));
        }
        assert_eq!(Entrance::parse("ssh"), None);
    }
}
