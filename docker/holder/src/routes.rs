//! Finds out whether a VPN routes all traffic into its tunnel, and blocks the way around it.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use crate::{
    netlink::{
        self, CREATE, attribute,
        routes::{self, Kind, MAIN_TABLE, Route},
    },
    network::Interfaces,
};

/// From the kernel's headers for rules.
const RTM_NEWRULE: u16 = 32;
const RTM_DELRULE: u16 = 33;
const FR_ACT_TO_TBL: u8 = 1;
const FR_ACT_UNREACHABLE: u8 = 7;
const FRA_PRIORITY: u16 = 6;
const FRA_FWMARK: u16 = 10;
const FRA_SUPPRESS_PREFIXLEN: u16 = 14;
const FRA_FWMASK: u16 = 16;
/// The last priority before that of the main table, so that a VPN's own rules come first.
const PRIORITY: u32 = 32_765;
/// Addresses for documentation. Only their routes are looked up; nothing is sent to them.
const SAMPLE_V4: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
const SAMPLE_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
/// Each blocked prefix costs each lookup of a route a comparison.
pub const PREFIXES_MAX: usize = 200;

/// The destinations of a route. A wider prefix is less than a narrower one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Prefix {
    bits: u8,
    address: IpAddr,
}

impl Prefix {
    fn of(route: &Route) -> Prefix {
        Prefix { bits: route.bits, address: route.address }
    }

    /// Returns an address within the prefix.
    fn sample(&self) -> IpAddr {
        let bits = self.bits.into();
        match self.address {
            IpAddr::V4(ip) => {
                (ip | SAMPLE_V4 & Ipv4Addr::from(u32::MAX.unbounded_shr(bits))).into()
            }
            IpAddr::V6(ip) => {
                (ip | SAMPLE_V6 & Ipv6Addr::from(u128::MAX.unbounded_shr(bits))).into()
            }
        }
    }

    /// Encodes the start of a request about a rule.
    fn rule(&self, table: u8, action: u8) -> Vec<u8> {
        routes::message(self.address, self.bits, [0, table, 0, 0, action])
    }

    fn contains(&self, other: &Prefix) -> bool {
        let common_bits = match (self.address, other.address) {
            (IpAddr::V4(one), IpAddr::V4(two)) => (one.to_bits() ^ two.to_bits()).leading_zeros(),
            (IpAddr::V6(one), IpAddr::V6(two)) => (one.to_bits() ^ two.to_bits()).leading_zeros(),
            _ => return false,
        };
        self.bits <= other.bits && common_bits >= self.bits.into()
    }
}

/// The traffic that a tunnel carries in full. With IPv4, that of IPv6 makes no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coverage {
    #[default]
    None,
    Ipv6,
    Ipv4,
}

/// The routes into the interfaces that the owner has added.
#[derive(Debug, Default)]
pub struct Tunnel {
    /// Whether such an interface has an address or a route.
    pub is_up: bool,
    pub coverage: Coverage,
    /// The routes for all traffic. It is empty if the tunnel is only for some destinations.
    pub prefixes: BTreeSet<Prefix>,
}

impl Tunnel {
    /// Reads the routes of this network namespace.
    pub fn read(interfaces: &Interfaces) -> io::Result<Tunnel> {
        let is_into_tunnel = |route: &Route| {
            route.kind != Kind::Unreachable && route.link.is_some_and(|it| interfaces.is_added(it))
        };
        let mut routes = routes::list()?;
        routes.retain(is_into_tunnel);
        // A table may be only for some traffic.
        let is_used =
            |prefix: &Prefix| routes::to(prefix.sample()).is_some_and(|it| is_into_tunnel(&it));
        Ok(Tunnel::of(&routes, is_used))
    }

    fn of(routes: &[Route], is_used: impl Fn(&Prefix) -> bool) -> Tunnel {
        // The kernel gives each interface a link-local address.
        let is_link_local =
            |route: &Route| matches!(route.address, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let mut tunnel = Tunnel { is_up: !routes.iter().all(is_link_local), ..Tunnel::default() };
        for (is_ipv4, coverage) in [(false, Coverage::Ipv6), (true, Coverage::Ipv4)] {
            let routes = routes
                .iter()
                .filter(|it| it.address.is_ipv4() == is_ipv4 && it.kind == Kind::Unicast);
            // A default route in the main table has replaced the engine's, so no rule can block it.
            let (replacing, others): (Vec<&Route>, Vec<&Route>) =
                routes.partition(|route| route.table == MAIN_TABLE && route.bits == 0);
            let others = BTreeSet::from_iter(others.into_iter().map(Prefix::of));

            let mut widest: Vec<Prefix> = Vec::new();
            for prefix in others.into_iter().take(PREFIXES_MAX) {
                if !widest.iter().any(|wider| wider.contains(&prefix)) && is_used(&prefix) {
                    widest.push(prefix);
                }
            }
            if is_all_traffic(is_ipv4, &widest) {
                tunnel.prefixes.extend(widest);
                tunnel.coverage = coverage;
            } else if replacing.iter().any(|route| is_used(&Prefix::of(route))) {
                tunnel.coverage = coverage;
            }
        }
        tunnel
    }
}

/// Whether disjoint prefixes stand for the Internet. Many VPNs leave out the private ranges of
/// IPv4, and all public addresses of IPv6 are in one eighth of its space.
fn is_all_traffic(is_ipv4: bool, prefixes: &[Prefix]) -> bool {
    let share: f64 = prefixes.iter().map(|prefix| 0.5_f64.powi(prefix.bits.into())).sum();
    if is_ipv4 { share > 0.5 } else { share >= 0.125 }
}

/// Keeps traffic for the prefix from the default route of the main table. All other routes still
/// apply, and so does that one for marked traffic, such as WireGuard's own.
pub fn block(prefix: &Prefix) -> io::Result<()> {
    rules(prefix).iter().try_for_each(|rule| netlink::request(RTM_NEWRULE, CREATE, rule).map(drop))
}

/// Undoes [`block`].
pub fn unblock(prefix: &Prefix) {
    for rule in rules(prefix).iter().rev() {
        // The VPN may have removed all rules.
        let _ = netlink::request(RTM_DELRULE, 0, rule);
    }
}

/// `to PREFIX fwmark 0 lookup main suppress_prefixlength 0`, then `to PREFIX fwmark 0 unreachable`.
fn rules(prefix: &Prefix) -> [Vec<u8>; 2] {
    let number = |kind, value: u32| attribute(kind, &value.to_ne_bytes());
    let unmarked =
        [number(FRA_PRIORITY, PRIORITY), number(FRA_FWMARK, 0), number(FRA_FWMASK, u32::MAX)]
            .concat();
    let lookup = prefix.rule(MAIN_TABLE, FR_ACT_TO_TBL);
    [
        [lookup, unmarked.clone(), number(FRA_SUPPRESS_PREFIXLEN, 0)].concat(),
        [prefix.rule(0, FR_ACT_UNREACHABLE), unmarked].concat(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Prefix {
        fn v4(address: [u8; 4], bits: u8) -> Prefix {
            Prefix { bits, address: address.into() }
        }
    }

    /// Returns the tunnel of these routes in one table.
    fn tunnel(prefixes: &str, table: u8) -> Tunnel {
        let route = |text: &str| {
            let (address, bits) = text.split_once('/').unwrap();
            Route {
                kind: Kind::Unicast,
                address: address.parse().unwrap(),
                bits: bits.parse().unwrap(),
                tos: 0,
                table,
                gateway: None,
                link: Some(7),
                metric: 0,
            }
        };
        Tunnel::of(&Vec::from_iter(prefixes.split(' ').map(route)), |_| true)
    }

    #[test]
    fn only_routes_for_all_traffic_are_guarded() {
        let without_lan = "0.0.0.0/5 8.0.0.0/7 16.0.0.0/4 32.0.0.0/3 64.0.0.0/2 128.0.0.0/3";
        for (case, prefixes, table, coverage, guarded) in [
            ("wg-quick", "0.0.0.0/0 ::/0 10.8.0.0/24", 51, Coverage::Ipv4, 2),
            ("OpenVPN", "0.0.0.0/1 128.0.0.0/1 10.8.0.0/24", MAIN_TABLE, Coverage::Ipv4, 2),
            ("an exit node", "0.0.0.0/0 100.64.0.2/32", 52, Coverage::Ipv4, 1),
            ("all but the LAN", without_lan, MAIN_TABLE, Coverage::Ipv4, 6),
            ("only IPv6", "2000::/4 3000::/4 10.8.0.0/24", MAIN_TABLE, Coverage::Ipv6, 2),
            ("a replaced default route", "0.0.0.0/0", MAIN_TABLE, Coverage::Ipv4, 0),
            ("peers", "100.64.0.2/32 100.64.0.3/32 fd7a::/48", 52, Coverage::None, 0),
            ("an office", "10.0.0.0/8 172.16.0.0/12", MAIN_TABLE, Coverage::None, 0),
            ("one half is gone", "0.0.0.0/1 10.8.0.0/24", MAIN_TABLE, Coverage::None, 0),
        ] {
            let tunnel = tunnel(prefixes, table);
            assert_eq!((tunnel.coverage, tunnel.prefixes.len()), (coverage, guarded), "{case}");
            assert!(tunnel.is_up, "{case}");
        }
        assert!(!tunnel("fe80::/64", MAIN_TABLE).is_up);
    }

    #[test]
    fn the_sample_of_a_prefix_is_within_it() {
        for (address, bits, expected) in [
            ([0, 0, 0, 0], 0, SAMPLE_V4.octets()),
            ([0, 0, 0, 0], 1, [70, 51, 100, 1]),
            ([10, 8, 0, 0], 20, [10, 8, 4, 1]),
            ([203, 0, 113, 8], 32, [203, 0, 113, 8]),
        ] {
            assert_eq!(Prefix::v4(address, bits).sample(), IpAddr::from(expected));
        }
    }
}
