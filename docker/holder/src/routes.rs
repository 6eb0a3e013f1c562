//! Finds out whether a VPN routes all traffic into its tunnel, and blocks the way around it.

use std::{collections::BTreeSet, io};

use crate::{
    netlink::{self, CREATE, DUMP, attribute},
    network::Interfaces,
};

/// From the kernel's headers for routes and rules.
const RTM_GETROUTE: u16 = 26;
const RTM_NEWRULE: u16 = 32;
const RTM_DELRULE: u16 = 33;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const MAIN_TABLE: u8 = 254;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
const FR_ACT_TO_TBL: u8 = 1;
const FR_ACT_UNREACHABLE: u8 = 7;
const DESTINATION: u16 = 1;
const RTA_OIF: u16 = 4;
const FRA_PRIORITY: u16 = 6;
const FRA_FWMARK: u16 = 10;
const FRA_SUPPRESS_PREFIXLEN: u16 = 14;
const FRA_FWMASK: u16 = 16;
/// The last priority before that of the main table, so that a VPN's own rules come first.
const PRIORITY: u32 = 32_765;
/// Addresses for documentation. Only their routes are looked up; nothing is sent to them.
const SAMPLE_V4: [u8; 4] = [198, 51, 100, 1];
const SAMPLE_V6: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
/// Each blocked prefix costs each lookup of a route a comparison.
pub const PREFIXES_MAX: usize = 200;

/// The destinations of a route. A wider prefix is less than a narrower one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Prefix {
    bits: u8,
    family: u8,
    address: Vec<u8>,
}

impl Prefix {
    /// Returns an address within the prefix.
    fn sample(&self) -> Prefix {
        let sample: &[u8] = if self.family == AF_INET { &SAMPLE_V4 } else { &SAMPLE_V6 };
        let bytes = (0..).zip(self.address.iter().zip(sample)).map(|(at, (fixed, sample))| {
            let fixed_bits = u32::from(self.bits).saturating_sub(8 * at);
            fixed | sample & u8::MAX.unbounded_shr(fixed_bits)
        });
        Prefix { bits: 8 * sample.len() as u8, family: self.family, address: bytes.collect() }
    }

    /// Encodes the start of a request. Routes and rules have the same layout.
    fn message(&self, table: u8, action: u8) -> Vec<u8> {
        let head = [self.family, self.bits, 0, 0, table, 0, 0, action, 0, 0, 0, 0];
        [&head[..], &attribute(DESTINATION, &self.address)].concat()
    }

    /// Returns the first address, with its first bit as the highest.
    fn start(&self) -> u128 {
        let mut bytes = [0; 16];
        bytes.iter_mut().zip(&self.address).for_each(|(byte, octet)| *byte = *octet);
        u128::from_be_bytes(bytes)
    }

    fn contains(&self, other: &Prefix) -> bool {
        let common_bits = (self.start() ^ other.start()).leading_zeros();
        self.family == other.family && self.bits <= other.bits && common_bits >= self.bits.into()
    }

    /// The kernel gives each interface such an address.
    fn is_link_local(&self) -> bool {
        self.family == AF_INET6 && self.address.starts_with(&[0xfe, 0x80])
    }

    fn everything(family: u8) -> Prefix {
        Prefix { bits: 0, family, address: vec![0; if family == AF_INET { 4 } else { 16 }] }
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
        let all = netlink::request(RTM_GETROUTE, DUMP, &[0; 12])?;
        let routes = all.iter().filter_map(|message| parse(message));
        let routes = Vec::from_iter(routes.filter(|route| interfaces.is_added(route.interface)));
        // A table may be only for some traffic.
        let is_used = |prefix: &Prefix| {
            let found = netlink::request(RTM_GETROUTE, 0, &prefix.sample().message(0, 0));
            let route = found.ok().and_then(|messages| parse(messages.first()?));
            route.is_some_and(|route| interfaces.is_added(route.interface))
        };
        Ok(Tunnel::of(&routes, is_used))
    }

    fn of(routes: &[Route], is_used: impl Fn(&Prefix) -> bool) -> Tunnel {
        let is_up = routes.iter().any(|route| !route.prefix.is_link_local());
        let mut tunnel = Tunnel { is_up, ..Tunnel::default() };
        for (family, coverage) in [(AF_INET6, Coverage::Ipv6), (AF_INET, Coverage::Ipv4)] {
            let routes = routes.iter().filter(|it| it.prefix.family == family && !it.is_address);
            // A default route in the main table has replaced the engine's, so no rule can block it.
            let (replacing, others): (Vec<&Route>, Vec<&Route>) =
                routes.partition(|route| route.table == MAIN_TABLE && route.prefix.bits == 0);
            let others = BTreeSet::from_iter(others.into_iter().map(|route| &route.prefix));

            let mut widest: Vec<&Prefix> = Vec::new();
            for prefix in others.into_iter().take(PREFIXES_MAX) {
                if !widest.iter().any(|wider| wider.contains(prefix)) && is_used(prefix) {
                    widest.push(prefix);
                }
            }
            if is_all_traffic(family, &widest) {
                tunnel.prefixes.extend(widest.into_iter().cloned());
                tunnel.coverage = coverage;
            } else if replacing.iter().any(|route| is_used(&route.prefix)) {
                tunnel.coverage = coverage;
            }
        }
        tunnel
    }
}

/// Whether disjoint prefixes stand for the Internet. Many VPNs leave out the private ranges of
/// IPv4, and all public addresses of IPv6 are in one eighth of its space.
fn is_all_traffic(family: u8, prefixes: &[&Prefix]) -> bool {
    let share: f64 = prefixes.iter().map(|prefix| 0.5_f64.powi(prefix.bits.into())).sum();
    if family == AF_INET { share > 0.5 } else { share >= 0.125 }
}

struct Route {
    prefix: Prefix,
    table: u8,
    interface: u32,
    /// Whether the prefix is an address of the interface.
    is_address: bool,
}

/// Returns `None` unless it is an IP route that leads to one interface.
fn parse(message: &[u8]) -> Option<Route> {
    let (&[family, bits, _, _, table, _, _, kind, ..], attributes) =
        message.split_first_chunk::<12>()?;
    if !matches!(kind, RTN_UNICAST | RTN_LOCAL) || !matches!(family, AF_INET | AF_INET6) {
        return None;
    }
    let prefix = match netlink::find(attributes, DESTINATION) {
        Some(address) => Prefix { bits, family, address: address.to_vec() },
        None => Prefix::everything(family),
    };
    let interface = u32::from_ne_bytes(*netlink::find(attributes, RTA_OIF)?.first_chunk()?);
    Some(Route { prefix, table, interface, is_address: kind == RTN_LOCAL })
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
    let lookup = prefix.message(MAIN_TABLE, FR_ACT_TO_TBL);
    [
        [lookup, unmarked.clone(), number(FRA_SUPPRESS_PREFIXLEN, 0)].concat(),
        [prefix.message(0, FR_ACT_UNREACHABLE), unmarked].concat(),
    ]
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    impl Prefix {
        fn v4(address: [u8; 4], bits: u8) -> Prefix {
            Prefix { bits, family: AF_INET, address: address.to_vec() }
        }
    }

    #[test]
    fn only_an_ip_route_to_one_interface_can_lead_into_a_tunnel() {
        let (multicast, mpls) = (5, 28);
        let (network, everything) = (Prefix::v4([10, 8, 0, 0], 24), Prefix::everything(AF_INET6));
        let of_mpls = Prefix { family: mpls, ..network.clone() };
        let interface = attribute(RTA_OIF, &7_u32.to_ne_bytes());
        let route = |prefix: &Prefix, kind| [prefix.message(51, kind), interface.clone()].concat();
        let default_route = [&everything.message(51, RTN_UNICAST)[..12], &interface[..]].concat();

        for (case, message, expected) in [
            ("a network", route(&network, RTN_UNICAST), Some(&network)),
            ("a default route", default_route, Some(&everything)),
            ("the tunnel's own address", route(&network, RTN_LOCAL), Some(&network)),
            ("multicast", route(&network, multicast), None),
            ("another protocol", route(&of_mpls, RTN_UNICAST), None),
            ("several next hops", network.message(51, RTN_UNICAST), None),
            ("a cut message", vec![AF_INET], None),
        ] {
            let parsed = parse(&message).map(|route| (route.prefix, route.table, route.interface));
            assert_eq!(parsed, expected.map(|prefix| (prefix.clone(), 51, 7)), "{case}");
        }
    }

    /// Returns the tunnel of these routes in one table.
    fn tunnel(prefixes: &str, table: u8) -> Tunnel {
        let route = |text: &str| {
            let (address, bits) = text.split_once('/').unwrap();
            let (family, address) = match address.parse().unwrap() {
                IpAddr::V4(ip) => (AF_INET, ip.octets().to_vec()),
                IpAddr::V6(ip) => (AF_INET6, ip.octets().to_vec()),
            };
            let prefix = Prefix { bits: bits.parse().unwrap(), family, address };
            Route { prefix, table, interface: 7, is_address: false }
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
            ([0, 0, 0, 0], 0, SAMPLE_V4),
            ([0, 0, 0, 0], 1, [70, 51, 100, 1]),
            ([10, 8, 0, 0], 20, [10, 8, 4, 1]),
            ([203, 0, 113, 8], 32, [203, 0, 113, 8]),
        ] {
            assert_eq!(Prefix::v4(address, bits).sample().address, expected);
        }
    }
}
