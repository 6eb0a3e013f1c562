//! The network interfaces.

use std::io;

use crate::{DUMP, find, number, request};

const RTM_GETLINK: u16 = 18;
const HEADER_BYTES: usize = 16;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_MASTER: u16 = 10;
const IFLA_LINK_NETNSID: u16 = 37;

/// A network interface.
pub struct Link {
    /// The number by which routes name it.
    pub index: u32,
    /// Its name, such as `eth0`.
    pub name: String,
    /// The size of its largest packet.
    pub mtu: u32,
    /// The index of the bridge that it belongs to.
    pub bridge: Option<u32>,
    /// The ID of the namespace that has the other end of a veth pair.
    pub peer_namespace: Option<u32>,
}

/// Returns all interfaces. This also gives an ID to the namespace of each peer.
pub fn list() -> io::Result<Vec<Link>> {
    let messages = request(RTM_GETLINK, DUMP, &[0; HEADER_BYTES])?;
    Ok(messages.iter().filter_map(|message| parse(message)).collect())
}

fn parse(message: &[u8]) -> Option<Link> {
    let (header, attributes) = message.split_first_chunk::<HEADER_BYTES>()?;
    let name = String::from_utf8_lossy(find(attributes, IFLA_IFNAME)?);
    Some(Link {
        index: number(&header[4..])?,
        name: name.trim_end_matches('\0').to_owned(),
        mtu: number(find(attributes, IFLA_MTU)?)?,
        bridge: find(attributes, IFLA_MASTER).and_then(number),
        peer_namespace: find(attributes, IFLA_LINK_NETNSID).and_then(number),
    })
}
