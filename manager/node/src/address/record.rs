//! The stored record of the advertised address, and the rules about it. Pure.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::Interfaces;
use crate::config::is_link_local;

/// How many former addresses are kept. The engine may miss some moves, because it has to restart
/// for each.
const FORMER_MAX: usize = 8;

/// Who chose an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// The operator named the address, or the version that chose it kept no record.
    Fixed,
    /// The operator named an interface.
    Interface,
    /// The daemon chose the address.
    Automatic,
}

/// The content of `address.json` in the state folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressRecord {
    pub ip: IpAddr,
    pub origin: Origin,
    /// The last interface that had the address. `None` if none ever had it.
    pub interface: Option<String>,
    /// The addresses from which the machine has moved, the newest last.
    pub former: Vec<IpAddr>,
    /// Whether a manager advertises `ip` at its start, whatever its raft group has stored.
    pub overrides_group: bool,
    /// Whether some node has not connected since the last move.
    pub awaits_nodes: bool,
}

impl AddressRecord {
    /// Creates the first record of a node.
    pub fn new(ip: IpAddr, origin: Origin, interfaces: &Interfaces) -> AddressRecord {
        AddressRecord {
            ip,
            origin,
            interface: interfaces.name_of(ip).map(str::to_owned),
            former: Vec::new(),
            overrides_group: false,
            awaits_nodes: false,
        }
    }

    /// Whether the machine had the address, and does not have it now.
    pub fn is_lost(&self, interfaces: &Interfaces) -> bool {
        self.interface.is_some() && interfaces.name_of(self.ip).is_none()
    }

    /// Updates the record for a node that now advertises `ip`. An option of `skepd` may have
    /// changed the address. That counts as a move only if the previous one is lost.
    pub fn observed(self, ip: IpAddr, interfaces: &Interfaces) -> AddressRecord {
        let new = AddressRecord::new(ip, Origin::Fixed, interfaces);
        if ip == self.ip {
            AddressRecord { interface: new.interface.or(self.interface), ..self }
        } else if self.is_lost(interfaces) {
            new.after(self.former.into_iter().chain([self.ip]))
        } else {
            new
        }
    }

    /// Marks this record as the result of a move from the `former` addresses.
    pub fn after(self, former: impl IntoIterator<Item = IpAddr>) -> AddressRecord {
        let mut former: Vec<IpAddr> = former.into_iter().filter(|ip| *ip != self.ip).collect();
        former.dedup();
        former.drain(..former.len().saturating_sub(FORMER_MAX));
        AddressRecord { awaits_nodes: !former.is_empty(), former, ..self }
    }

    /// Returns the address that has probably replaced the lost one: that of the same interface, or
    /// else that of the default route.
    pub fn replacement(&self, interfaces: &Interfaces, route: Option<IpAddr>) -> Option<IpAddr> {
        let of_interface =
            self.interface.as_ref().and_then(|name| interfaces.address_of(name, self.ip));
        let is_usable = |ip: &IpAddr| !is_link_local(ip) && !ip.is_loopback();
        let of_route = route.filter(|ip| self.origin != Origin::Interface && is_usable(ip));
        of_interface.or(of_route)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn machine(addresses: &[(&str, &str)]) -> Interfaces {
        Interfaces(addresses.iter().map(|(name, text)| ((*name).to_owned(), ip(text))).collect())
    }

    fn on_eth0(origin: Origin) -> AddressRecord {
        AddressRecord::new(ip("192.0.2.1"), origin, &machine(&[("eth0", "192.0.2.1")]))
    }

    #[test]
    fn only_an_address_that_the_machine_had_can_be_lost() {
        let now = machine(&[("eth0", "192.0.2.9")]);
        let behind_nat = AddressRecord::new(ip("203.0.113.7"), Origin::Fixed, &now);
        assert!(on_eth0(Origin::Fixed).is_lost(&now));
        assert!(!behind_nat.is_lost(&now));
    }

    #[test]
    fn an_address_stays_lost_while_the_node_advertises_it() {
        let now = machine(&[("eth0", "192.0.2.9")]);
        let record = on_eth0(Origin::Automatic);
        assert_eq!(record.clone().observed(record.ip, &now), record);
    }

    #[test]
    fn another_option_is_a_move_only_if_the_previous_address_is_lost() {
        let former = |now| on_eth0(Origin::Fixed).observed(ip("192.0.2.9"), &machine(now)).former;
        assert_eq!(former(&[("eth0", "192.0.2.9")]), [ip("192.0.2.1")]);
        assert!(former(&[("eth0", "192.0.2.1"), ("eth1", "192.0.2.9")]).is_empty());
    }

    #[test]
    fn the_current_address_is_removed_from_the_former_ones() {
        let moved_back = on_eth0(Origin::Fixed).after([ip("192.0.2.1"), ip("192.0.2.9")]);
        assert_eq!(moved_back.former, [ip("192.0.2.9")]);
    }

    #[test]
    fn the_replacement_is_on_the_same_interface_or_on_the_default_route() {
        let (other, late) = ("198.51.100.5", "169.254.3.4");
        for (origin, eth0, route, expected) in [
            (Origin::Automatic, "192.0.2.9", other, Some("192.0.2.9")),
            (Origin::Automatic, "2001:db8::9", other, Some(other)),
            (Origin::Automatic, late, late, None),
            (Origin::Interface, "192.0.2.9", other, Some("192.0.2.9")),
            (Origin::Interface, late, other, None),
        ] {
            let now = machine(&[("eth0", eth0), ("eth1", other)]);
            let found = on_eth0(origin).replacement(&now, Some(ip(route)));
            assert_eq!(found, expected.map(ip), "{origin:?} {eth0}");
        }
    }
}
