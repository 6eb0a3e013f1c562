//! The configuration of a daemon.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use skep_backups::state::ScheduleStatus;
use skep_input::InvalidValue;
use skep_proto::swarmkit::node_spec;

use crate::{address::AddressStatus, engine::EngineHandle, node::NodeFiles};

/// The port that SwarmKit's managers listen on.
pub const MANAGER_PORT: u16 = 2377;

/// The settings of one daemon.
#[derive(Clone, Debug)]
pub struct Config {
    /// Folder for certificate, keys and raft state.
    pub state_dir: PathBuf,
    /// Address of the remote listener; port 0 lets the system choose (for tests). `None`: the node
    /// chooses the port.
    pub listen: Option<SocketAddr>,
    /// The advertised address; by default derived from `listen`.
    pub advertise: Option<Address>,
    /// Path of the control socket.
    pub control: PathBuf,
    /// Address of the metrics endpoint, if it is enabled.
    pub metrics: Option<SocketAddr>,
    /// Name that the node reports.
    pub hostname: String,
    /// Whether a new node is offered tasks.
    pub availability: node_spec::Availability,
    /// File with the unlock key.
    pub unlock_key_file: Option<PathBuf>,
    /// Drop all other members of the group at the next start.
    pub force_new_cluster: bool,
    /// Whether a manager holds some disk space back for the time when the disk is full.
    pub reserves_disk_space: bool,
    /// The state of the local Docker Engine. Shared by all copies of these settings.
    pub engine: EngineHandle,
    /// The state of scheduled backups.
    pub backups: ScheduleStatus,
    /// The state of the advertised address.
    pub address: AddressStatus,
}

impl Config {
    /// Returns the configured listen address, or the default. Without a configured one, the node
    /// may choose another port.
    pub fn listen_or_default(&self) -> SocketAddr {
        self.listen.unwrap_or((Ipv4Addr::UNSPECIFIED, MANAGER_PORT).into())
    }

    /// Returns the IP address of `--listen`, else the one that the node has saved. Reads the state
    /// folder.
    pub fn listen_ip(&self) -> IpAddr {
        let saved = || NodeFiles::new(&self.state_dir).read_listen_ip();
        self.listen.map(|addr| addr.ip()).or_else(saved).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }

    /// Returns the configured `host:port` for other nodes, as far as it is known before the node
    /// listens.
    pub fn configured_advertise(&self) -> Option<String> {
        Some(self.advertise.as_ref()?.with_default_port(self.listen_or_default().port()))
    }
}

/// A host with an optional port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port, if one was given.
    pub port: Option<u16>,
}

impl Address {
    /// Formats the address as `host:port`, with `port` if it has none.
    pub fn with_default_port(&self, port: u16) -> String {
        let (host, port) = (&self.host, self.port.unwrap_or(port));
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// Parses an advertised address that other nodes can use: `HOST`, `HOST:PORT`, or the name of a
/// network interface as the host.
pub fn advertised(text: &str) -> Result<Address, InvalidValue> {
    let addr = resolved(text)?;
    let host = &addr.host;
    let is_address = match host.parse::<IpAddr>() {
        Ok(addr) => !addr.is_unspecified(),
        // A text without letters is a mistyped IP address, not a host name.
        Err(_) => host.contains(char::is_alphabetic),
    };
    if is_address {
        Ok(addr)
    } else {
        Err(InvalidValue::new(
            "advertise address must be a non-zero IP address or network interface (with optional port number), or a \
             host name",
        ))
    }
}

/// Like [`advertised`], but also accepts addresses that other nodes cannot use.
pub fn resolved(text: &str) -> Result<Address, InvalidValue> {
    let Address { host, port } = host_and_port(text)?;
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addrs: Vec<IpAddr> =
        interfaces.iter().filter(|i| i.name == host).map(if_addrs::Interface::ip).collect();
    let host = if addrs.is_empty() { host } else { address_of(&host, &addrs)?.to_string() };
    Ok(Address { host, port })
}

/// Parses the address of a manager to join, `HOST` or `HOST:PORT`, and adds the default port.
pub fn manager_addr(text: &str) -> Result<String, InvalidValue> {
    host_and_port(text).map(|addr| addr.with_default_port(MANAGER_PORT))
}

/// Chooses the address of an interface that others can use: IPv4 if it has one, else IPv6. Fails
/// unless there is exactly one.
pub(crate) fn address_of(interface: &str, addrs: &[IpAddr]) -> Result<IpAddr, InvalidValue> {
    let usable = addrs.iter().filter(|addr| !is_link_local(addr));
    let (v4, v6): (Vec<&IpAddr>, Vec<&IpAddr>) = usable.partition(|addr| addr.is_ipv4());
    match if v4.is_empty() { &v6 } else { &v4 }.as_slice() {
        [addr] => Ok(**addr),
        [] => Err(InvalidValue::new(format!(
            "the interface {interface} has no address that others can use"
        ))),
        [first, second, ..] => Err(InvalidValue::new(format!(
            "the interface {interface} has several addresses, {first} and {second}: name the one to use"
        ))),
    }
}

pub(crate) fn is_link_local(addr: &IpAddr) -> bool {
    match addr {
        IpAddr::V4(addr) => addr.is_link_local(),
        IpAddr::V6(addr) => addr.is_unicast_link_local(),
    }
}

/// Returns the host of `HOST` or `HOST:PORT`, if it is an IP address.
pub fn ip_of(addr: &str) -> Option<IpAddr> {
    host_and_port(addr).ok()?.host.parse().ok()
}

/// Whether the host of `HOST` or `HOST:PORT` is the name of a network interface.
pub fn names_interface(addr: &str) -> bool {
    resolved(addr).ok() != host_and_port(addr).ok()
}

/// Parses `HOST` or `HOST:PORT`. An IPv6 address needs brackets only if a port follows.
pub fn host_and_port(text: &str) -> Result<Address, InvalidValue> {
    let expected = || {
        InvalidValue::new(
            "expected an address as HOST or HOST:PORT, for example 192.0.2.1 or [2001:db8::1]:2377",
        )
    };
    let text = text.trim();
    let (host, port) = match text.parse::<Ipv6Addr>() {
        Ok(_) => (text, None),
        Err(_) => match text.rsplit_once(':') {
            // The colon belongs to the address.
            Some(_) if text.ends_with(']') => (text, None),
            Some((host, port)) => (host, Some(port.parse().map_err(|_| expected())?)),
            None => (text, None),
        },
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_host = match bare {
        Some(host) => host.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && !host.contains(['/', ' ', '[', ']', ',', '@']),
    };
    // Outside of brackets only a whole text may be an IPv6 address.
    let is_ambiguous = bare.is_none() && host.contains(':') && host != text;
    if is_host && !is_ambiguous && port != Some(0) {
        Ok(Address { host: bare.unwrap_or(host).to_owned(), port })
    } else {
        Err(expected())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_is_named_with_or_without_its_port() {
        for (typed, expected) in [
            ("192.0.2.1:2377", "192.0.2.1:2377"),
            ("192.0.2.1", "192.0.2.1:2377"),
            (" 192.0.2.1 ", "192.0.2.1:2377"),
            ("manager-1", "manager-1:2377"),
            ("manager-1:1", "manager-1:1"),
            ("[2001:db8::1]:7", "[2001:db8::1]:7"),
            ("[2001:db8::1]", "[2001:db8::1]:2377"),
            ("2001:db8::1", "[2001:db8::1]:2377"),
        ] {
            assert_eq!(manager_addr(typed).as_deref(), Ok(expected), "{typed}");
        }

        for bad in [
            "",
            ":2377",
            "h:0",
            "h:65536",
            "h:x",
            "h:",
            "2001:db8::x:2377",
            "[x]:1",
            "http://h:1",
            "a b",
            "10.0.0.1/24",
            "a:1,b:2",
        ] {
            assert!(manager_addr(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_interface_stands_for_its_address() {
        let advertised = |text, port| advertised(text).map(|addr| addr.with_default_port(port));
        assert_eq!(advertised("lo:99", 7), Ok("127.0.0.1:99".into()));
        assert_eq!(advertised("lo", 7), Ok("127.0.0.1:7".into()));
        assert_eq!(advertised("192.0.2.1", 7), Ok("192.0.2.1:7".into()));
        assert_eq!(advertised("manager-1", 7), Ok("manager-1:7".into()));
        for none in ["0.0.0.0", "[::]:7", "10.0.0.300", "10"] {
            assert!(
                advertised(none, 7).unwrap_err().to_string().contains("non-zero IP address"),
                "{none}"
            );
        }
        let addrs = |all: &[&str]| all.iter().map(|a| a.parse().unwrap()).collect::<Vec<IpAddr>>();
        let one = address_of("eth0", &addrs(&["fe80::1", "2001:db8::1", "192.0.2.1"]));
        assert_eq!(one, Ok("192.0.2.1".parse().unwrap()));
        let one = address_of("eth0", &addrs(&["fe80::1", "2001:db8::1"]));
        assert_eq!(one, Ok("2001:db8::1".parse().unwrap()));
        assert!(address_of("eth0", &addrs(&["192.0.2.1", "192.0.2.2"])).is_err());
        assert!(address_of("eth0", &addrs(&["fe80::1"])).is_err());
    }
}
