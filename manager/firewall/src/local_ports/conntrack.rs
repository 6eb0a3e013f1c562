//! Deletes the kernel's entries for flows that lead to no current task. The kernel translates all
//! packets of a flow as it did the first, so a UDP client would never reach a new task.

use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddrV4},
};

use rustix::net::netlink::NETFILTER;
use skep_netlink::{DUMP, NESTED, attribute, find, request_to};

use super::ruleset::Forward;

/// From the kernel's `nfnetlink_conntrack.h`.
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const IPV4_HEADER: [u8; 4] = [2, 0, 0, 0];
const CTA_TUPLE_ORIG: u16 = 1 | NESTED;
const CTA_TUPLE_REPLY: u16 = 2 | NESTED;
const CTA_STATUS: u16 = 3;
const CTA_TUPLE_IP: u16 = 1 | NESTED;
const CTA_TUPLE_PROTO: u16 = 2 | NESTED;
const CTA_PROTO_NUM: u16 = 1;
/// The attributes with the address and with the port of each end.
const SOURCE: (u16, u16) = (1, 2);
const DESTINATION: (u16, u16) = (2, 3);
const IPS_SEEN_REPLY: u32 = 2;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Deletes the stale UDP flows and unanswered TCP connections of these ports. Blocks.
pub fn delete_stale(before: &[Forward], now: &[Forward]) -> io::Result<()> {
    let key = |port: &Forward| (port.address, if port.is_udp { UDP } else { TCP });
    let mut ports = HashMap::<_, _>::from_iter(before.iter().map(|port| (key(port), None)));
    ports.extend(now.iter().map(|port| (key(port), Some(port))));
    if ports.is_empty() {
        return Ok(());
    }

    let stale_tuple = |entry: &[u8]| {
        let attributes = entry.get(IPV4_HEADER.len()..)?;
        let original = find(attributes, CTA_TUPLE_ORIG)?;
        let protocol = *find(find(original, CTA_TUPLE_PROTO)?, CTA_PROTO_NUM)?.first()?;
        let port = ports.get(&(end(original, DESTINATION)?, protocol))?;
        let target = end(find(attributes, CTA_TUPLE_REPLY)?, SOURCE)?;
        let is_current = port.is_some_and(|port| {
            port.target_port == target.port()
                && port.targets.iter().any(|it| it.address == *target.ip())
        });
        let status = u32::from_be_bytes(*find(attributes, CTA_STATUS)?.first_chunk()?);
        let is_connected = protocol == TCP && status & IPS_SEEN_REPLY != 0;
        (!is_current && !is_connected).then(|| attribute(CTA_TUPLE_ORIG, original))
    };
    for entry in request_to(Some(NETFILTER), GET, DUMP, &IPV4_HEADER)? {
        if let Some(tuple) = stale_tuple(&entry) {
            // The entry may have expired since.
            let _ = request_to(Some(NETFILTER), DELETE, 0, &[&IPV4_HEADER[..], &tuple].concat());
        }
    }
    Ok(())
}

fn end(tuple: &[u8], (address, port): (u16, u16)) -> Option<SocketAddrV4> {
    let address: [u8; 4] = *find(find(tuple, CTA_TUPLE_IP)?, address)?.first_chunk()?;
    let port = u16::from_be_bytes(*find(find(tuple, CTA_TUPLE_PROTO)?, port)?.first_chunk()?);
    Some(SocketAddrV4::new(Ipv4Addr::from(address), port))
}
