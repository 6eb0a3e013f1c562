//! The interface that connects a container to the gateway bridge. It is deleted with the container,
//! and its name is random, so it identifies the container where the address does not.

use std::{io, net::Ipv4Addr};

use if_addrs::IfAddr;
use skep_netlink::{NESTED, attribute, find, links, number, request};

/// From the kernel's headers for links and namespaces.
const RTM_SETLINK: u16 = 19;
const RTM_GETNSID: u16 = 90;
const IFLA_PROTINFO: u16 = 12;
const IFLA_BRPORT_MODE: u16 = 4;
const NETNSA_NSID: u16 = 1;
const NETNSA_PID: u16 = 2;
const AF_BRIDGE: u8 = 7;

/// The machine's end of a container's veth pair.
#[derive(Clone, Debug, PartialEq)]
pub struct Link {
    pub name: String,
    pub index: u32,
    /// The machine's address on the bridge.
    pub gateway: Ipv4Addr,
    /// The bridge's subnet, such as `172.18.0.0/16`.
    pub subnet: String,
}

impl Link {
    /// Returns the link by which the process has this address, or `None` if it has ended. Blocks.
    pub fn of(pid: u32, address: Ipv4Addr) -> io::Result<Option<Link>> {
        // The listing also gives each namespace its ID.
        let links = links::list()?;
        let by_pid = [vec![0; 4], attribute(NETNSA_PID, &pid.to_ne_bytes())].concat();
        let Ok(replies) = request(RTM_GETNSID, 0, &by_pid) else { return Ok(None) };
        let namespace =
            replies.first().and_then(|reply| number(find(reply.get(4..)?, NETNSA_NSID)?));
        let interfaces = if_addrs::get_if_addrs()?;

        Ok(links.into_iter().find_map(|link| {
            link.peer_namespace.filter(|id| Some(*id) == namespace)?;
            let bridge = link.bridge?;
            let mut of_bridge = interfaces.iter().filter(|it| it.index == Some(bridge));
            let own = of_bridge.find_map(|it| match &it.addr {
                IfAddr::V4(own) if own.ip & own.netmask == address & own.netmask => Some(own),
                _ => None,
            })?;
            Some(Link {
                name: link.name,
                index: link.index,
                gateway: own.ip,
                subnet: format!("{}/{}", own.ip & own.netmask, own.prefixlen),
            })
        }))
    }

    /// Lets the bridge send a packet back to the container, which then reaches its own port.
    pub fn allow_hairpin(&self) -> io::Result<()> {
        let header = [[AF_BRIDGE, 0, 0, 0], self.index.to_ne_bytes(), [0; 4], [0; 4]].concat();
        let padded = [attribute(IFLA_BRPORT_MODE, &[1]), vec![0; 3]].concat();
        let body = [header, attribute(IFLA_PROTINFO | NESTED, &padded)].concat();
        request(RTM_SETLINK, 0, &body).map(drop)
    }
}
