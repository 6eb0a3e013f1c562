//! Finds the destinations that a VPN routes into its tunnel, and blocks their way around it.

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
    pub bits: u8,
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

    fn everything(family: u8) -> Prefix {
        Prefix { bits: 0, family, address: vec![0; if family == AF_INET { 4 } else { 16 }] }
    }
}

struct Route {
    prefix: Prefix,
    table: u8,
    interface: u32,
}

/// Returns `None` unless it is an IP route that leads to one interface.
fn parse(message: &[u8]) -> Option<Route> {
    let (&[family, bits, _, _, table, _, _, kind, ..], attributes) =
        message.split_first_chunk::<12>()?;
    if kind != RTN_UNICAST || !matches!(family, AF_INET | AF_INET6) {
        return None;
    }
    let prefix = match netlink::find(attributes, DESTINATION) {
        Some(address) => Prefix { bits, family, address: address.to_vec() },
        None => Prefix::everything(family),
    };
    let interface = u32::from_ne_bytes(*netlink::find(attributes, RTA_OIF)?.first_chunk()?);
    Some(Route { prefix, table, interface })
}

/// Returns the widest prefixes whose ordinary traffic goes to an interface of the owner.
pub fn into_tunnel(interfaces: &Interfaces) -> io::Result<BTreeSet<Prefix>> {
    let all = netlink::request(RTM_GETROUTE, DUMP, &[0; 12])?;
    let routes = all.iter().filter_map(|message| parse(message));
    // A default route in the main table has replaced the engine's, so there is no way around it.
    let routes = routes.filter(|route| route.table != MAIN_TABLE || route.prefix.bits > 0);
    let routes = routes.filter(|route| interfaces.is_added(route.interface));
    let prefixes = BTreeSet::from_iter(routes.map(|route| route.prefix));

    // A table may be only for some traffic.
    let is_used = |prefix: &Prefix| {
        let found = netlink::request(RTM_GETROUTE, 0, &prefix.sample().message(0, 0));
        let route = found.ok().and_then(|messages| parse(messages.first()?));
        route.is_some_and(|route| interfaces.is_added(route.interface))
    };
    Ok(prefixes.into_iter().take(PREFIXES_MAX).filter(is_used).collect())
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
    use super::*;

    impl Prefix {
        pub fn v4(address: [u8; 4], bits: u8) -> Prefix {
            Prefix { bits, family: AF_INET, address: address.to_vec() }
        }
    }

    #[test]
    fn only_an_ip_route_to_one_interface_can_lead_into_a_tunnel() {
        let (local, multicast, mpls) = (2, 5, 28);
        let (network, everything) = (Prefix::v4([10, 8, 0, 0], 24), Prefix::everything(AF_INET6));
        let of_mpls = Prefix { family: mpls, ..network.clone() };
        let interface = attribute(RTA_OIF, &7_u32.to_ne_bytes());
        let route = |prefix: &Prefix, kind| [prefix.message(51, kind), interface.clone()].concat();
        let default_route = [&everything.message(51, RTN_UNICAST)[..12], &interface[..]].concat();

        for (case, message, expected) in [
            ("a network", route(&network, RTN_UNICAST), Some(&network)),
            ("a default route", default_route, Some(&everything)),
            ("the tunnel's own address", route(&network, local), None),
            ("multicast", route(&network, multicast), None),
            ("another protocol", route(&of_mpls, RTN_UNICAST), None),
            ("several next hops", network.message(51, RTN_UNICAST), None),
            ("a cut message", vec![AF_INET], None),
        ] {
            let parsed = parse(&message).map(|route| (route.prefix, route.table, route.interface));
            assert_eq!(parsed, expected.map(|prefix| (prefix.clone(), 51, 7)), "{case}");
        }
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
