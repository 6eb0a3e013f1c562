//! The routes of IPv4 and IPv6.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use crate::{CREATE, DUMP, attribute, find, number, request};

/// The table that `ip route` shows.
pub const MAIN_TABLE: u8 = 254;
const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTM_GETROUTE: u16 = 26;
const HEADER_BYTES: usize = 12;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
const RTN_UNREACHABLE: u8 = 7;
const RTPROT_STATIC: u8 = 4;
const RT_SCOPE_LINK: u8 = 253;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;

/// What a route does with a packet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// It sends the packet through an interface.
    Unicast,
    /// The destination is an address of this machine.
    Local,
    /// It refuses the packet.
    Unreachable,
}

/// A route of one of the kinds above.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    /// What it does with a packet.
    pub kind: Kind,
    /// The first address of its destination.
    pub address: IpAddr,
    /// The prefix length of its destination, which is 0 for a default route.
    pub bits: u8,
    /// Unless this is 0, the route applies only to packets with this type of service.
    pub tos: u8,
    /// The kernel gives all tables above 255 one number.
    pub table: u8,
    /// The next hop.
    pub gateway: Option<IpAddr>,
    /// The index of its interface. A route with several next hops has none.
    pub link: Option<u32>,
    /// Of two routes with the same destination, that with the lower metric applies.
    pub metric: u32,
}

/// Returns the routes of all tables.
pub fn list() -> io::Result<Vec<Route>> {
    let messages = request(RTM_GETROUTE, DUMP, &[0; HEADER_BYTES])?;
    Ok(messages.iter().filter_map(|message| parse(message)).collect())
}

/// Returns the route that a packet to this address takes, if there is one.
pub fn to(address: IpAddr) -> Option<Route> {
    let bits = if address.is_ipv4() { 32 } else { 128 };
    let messages = request(RTM_GETROUTE, 0, &message(address, bits, [0; 5])).ok()?;
    parse(messages.first()?)
}

/// Runs the request of `ip route add unreachable ADDRESS/BITS tos TOS scope link`.
pub fn add_unreachable(address: IpAddr, bits: u8, tos: u8) -> io::Result<()> {
    request(RTM_NEWROUTE, CREATE, &unreachable(address, bits, tos)).map(drop)
}

/// Undoes [`add_unreachable`].
pub fn delete_unreachable(address: IpAddr, bits: u8, tos: u8) -> io::Result<()> {
    request(RTM_DELROUTE, 0, &unreachable(address, bits, tos)).map(drop)
}

fn unreachable(address: IpAddr, bits: u8, tos: u8) -> Vec<u8> {
    message(address, bits, [tos, MAIN_TABLE, RTPROT_STATIC, RT_SCOPE_LINK, RTN_UNREACHABLE])
}

/// Encodes a request about a destination. Routes and rules have the same layout. `fields` are the
/// type of service, the table, the protocol, the scope, and the type or action.
pub fn message(address: IpAddr, bits: u8, fields: [u8; 5]) -> Vec<u8> {
    let family = if address.is_ipv4() { AF_INET } else { AF_INET6 };
    let destination = match address {
        IpAddr::V4(address) => attribute(RTA_DST, &address.octets()),
        IpAddr::V6(address) => attribute(RTA_DST, &address.octets()),
    };
    [&[family, bits, 0][..], &fields, &[0; 4], &destination].concat()
}

fn parse(message: &[u8]) -> Option<Route> {
    let (&[family, bits, _, tos, table, _, _, kind, ..], attributes) =
        message.split_first_chunk::<HEADER_BYTES>()?;
    let unspecified = match family {
        AF_INET => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        AF_INET6 => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => return None,
    };
    let kind = match kind {
        RTN_UNICAST => Kind::Unicast,
        RTN_LOCAL => Kind::Local,
        RTN_UNREACHABLE => Kind::Unreachable,
        _ => return None,
    };
    Some(Route {
        kind,
        address: find(attributes, RTA_DST).and_then(address).unwrap_or(unspecified),
        bits,
        tos,
        table,
        gateway: find(attributes, RTA_GATEWAY).and_then(address),
        link: find(attributes, RTA_OIF).and_then(number),
        metric: find(attributes, RTA_PRIORITY).and_then(number).unwrap_or(0),
    })
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let ipv6 = || <[u8; 16]>::try_from(bytes).map(IpAddr::from).ok();
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).ok().or_else(ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routes_of_ip_and_of_the_known_kinds_are_read() {
        let (multicast, mpls) = (5, 28);
        let (network, everything) = (IpAddr::from([10, 8, 0, 0]), IpAddr::from([0_u16; 8]));
        let link = attribute(RTA_OIF, &7_u32.to_ne_bytes());
        let without_link = |kind| message(network, 24, [0, 51, 0, 0, kind]);
        let route = |kind| [without_link(kind), link.clone()].concat();
        let head = &message(everything, 0, [0, 51, 0, 0, RTN_UNICAST])[..HEADER_BYTES];

        for (case, message, expected) in [
            ("a network", route(RTN_UNICAST), Some((Kind::Unicast, network, Some(7)))),
            ("a default route", [head, &link].concat(), Some((Kind::Unicast, everything, Some(7)))),
            ("an address", route(RTN_LOCAL), Some((Kind::Local, network, Some(7)))),
            ("several next hops", without_link(RTN_UNICAST), Some((Kind::Unicast, network, None))),
            ("multicast", route(multicast), None),
            ("another protocol", [&[mpls], &route(RTN_UNICAST)[1..]].concat(), None),
            ("a cut message", vec![AF_INET], None),
        ] {
            let parsed = parse(&message).map(|route| (route.kind, route.address, route.link));
            assert_eq!(parsed, expected, "{case}");
        }
    }
}
