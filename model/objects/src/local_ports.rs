//! Ports that are open on one address only. An engine cannot limit the port of a task, so the
//! `skepd` of the task's node listens there, and passes the traffic on.

use std::{fmt, net::SocketAddr, str::FromStr};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{Service, ServiceSpec};

use crate::labels::{self, LOCAL_PORTS};

/// The most ports of a service. Each takes a socket of the daemon.
pub const PORTS_MAX: usize = 1_000;

/// One entry of the label, such as `127.0.0.1:8080:80` or `[::1]:53:53/udp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalPort {
    /// The address and the port on the node.
    pub address: SocketAddr,
    /// The port in the container.
    pub target: u16,
    /// Otherwise it is TCP.
    pub is_udp: bool,
}

impl LocalPort {
    /// Whether only programs on its machine reach it.
    pub fn is_on_loopback(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }
}

impl FromStr for LocalPort {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<LocalPort, InvalidValue> {
        let parse = || {
            let (ports, protocol) = text.trim().split_once('/').unwrap_or((text.trim(), "tcp"));
            let is_udp = protocol.eq_ignore_ascii_case("udp");
            let (address, target) = ports.rsplit_once(':')?;
            let (address, target): (SocketAddr, u16) =
                (address.parse().ok()?, target.parse().ok()?);
            let is_valid = (is_udp || protocol.eq_ignore_ascii_case("tcp"))
                && !address.ip().is_unspecified()
                && address.port().min(target) > 0;
            is_valid.then_some(LocalPort { address, target, is_udp })
        };
        parse().ok_or_else(|| {
            InvalidValue::new("write ADDRESS:PORT:TARGET, as in 127.0.0.1:8080:80,[::1]:53:53/udp")
        })
    }
}

impl fmt::Display for LocalPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}{}", self.address, self.target, if self.is_udp { "/udp" } else { "" })
    }
}

/// Parses the value of the label.
pub(crate) fn parse(text: &str) -> Result<Vec<LocalPort>, InvalidValue> {
    if text.split(',').count() > PORTS_MAX {
        return Err(InvalidValue::new(format!("write at most {PORTS_MAX} ports")));
    }
    text.split(',').map(str::parse).collect()
}

/// Returns the ports of a spec. A label that is invalid has none.
pub fn of(spec: &ServiceSpec) -> Vec<LocalPort> {
    labels::text(spec, LOCAL_PORTS).and_then(|text| parse(text).ok()).unwrap_or_default()
}

/// Returns the ports of a stored service.
pub fn of_service(service: &Service) -> Vec<LocalPort> {
    service.spec.as_ref().map(of).unwrap_or_default()
}

/// Replaces the ports of a spec.
pub fn set(spec: &mut ServiceSpec, ports: &[LocalPort]) {
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    if ports.is_empty() {
        labels.remove(LOCAL_PORTS);
    } else {
        let text = Vec::from_iter(ports.iter().map(LocalPort::to_string)).join(",");
        labels.insert(LOCAL_PORTS.to_owned(), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_needs_one_address_and_two_numbers() {
        for (text, expected) in [
            (" 127.0.0.1:8080:80/TCP", Some("127.0.0.1:8080:80")),
            ("[::1]:53:53/udp", Some("[::1]:53:53/udp")),
            ("0.0.0.0:80:80", None),
            ("127.0.0.1:0:80", None),
            ("127.0.0.1:80", None),
            ("127.0.0.1:80:80/sctp", None),
        ] {
            let read = text.parse::<LocalPort>().ok().map(|port| port.to_string());
            assert_eq!(read.as_deref(), expected, "{text}");
        }
    }
}
