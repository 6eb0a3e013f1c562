//! The `--listen-addr` of `swarm init` and `swarm join`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use skep_input::InvalidValue;

use crate::config::{Config, MANAGER_PORT, resolved};

/// The parts of a listen address that differ from `0.0.0.0:2377`, which clients send by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenAddr {
    /// An address of this machine.
    pub ip: Option<IpAddr>,
    /// The port of the manager.
    pub port: Option<u16>,
}

impl ListenAddr {
    /// Parses an IP address or an interface, a port after a colon, or both.
    pub fn parse(text: &str) -> Result<ListenAddr, InvalidValue> {
        let invalid = || {
            InvalidValue::new(format!(
                "listen address {text:?}: name an IP address or a network interface of this machine"
            ))
        };
        let given = text.trim().trim_start_matches("tcp://");
        let has_host = !given.is_empty() && given.rfind(':') != Some(0);
        let addr = if has_host { resolved(given)? } else { resolved(&format!("0.0.0.0{given}"))? };
        let ip: IpAddr = addr.host.parse().map_err(|_| invalid())?;
        let ip = Some(ip).filter(|ip| *ip != Ipv4Addr::UNSPECIFIED);
        if ip.is_some_and(|ip| UdpSocket::bind((ip, 0)).is_err()) {
            return Err(invalid());
        }
        Ok(ListenAddr { ip, port: addr.port.filter(|port| *port != MANAGER_PORT) })
    }

    /// Refuses an address that `--listen` of the daemon would override.
    pub(super) fn check(self, config: &Config) -> Result<(), InvalidValue> {
        let differs = |current: &SocketAddr| {
            self.ip.is_some_and(|ip| ip != current.ip())
                || self.port.is_some_and(|port| port != current.port())
        };
        match config.listen.filter(differs) {
            Some(own) => Err(InvalidValue::new(format!(
                "skepd runs with --listen {own}; give the same listen address, or restart skepd \
                 without that option"
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_dockers_clients_send_them() {
        let local = Some(Ipv4Addr::LOCALHOST.into());
        for (text, ip, port) in [
            ("", None, None),
            ("0.0.0.0:2377", None, None),
            (":2400", None, Some(2400)),
            ("tcp://127.0.0.1:2377", local, None),
            ("lo:2400", local, Some(2400)),
        ] {
            assert_eq!(ListenAddr::parse(text), Ok(ListenAddr { ip, port }), "{text}");
        }
        for text in ["example.org", "203.0.113.77", "127.0.0.1:port"] {
            assert!(ListenAddr::parse(text).is_err(), "{text}");
        }
    }
}
