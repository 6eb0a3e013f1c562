//! The kernel's announcements of changes in its packet rules and routes.

use std::io::{self, ErrorKind};

use rustix::net::{
    AddressFamily, Protocol, SocketFlags, SocketType, bind,
    netlink::{NETFILTER, SocketAddrNetlink},
    socket_with,
};
use tokio::net::UnixDatagram;

/// The mask of the group `NFNLGRP_NFTABLES`.
const RULE_GROUPS: u32 = 1 << 6;
/// `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV4_ROUTE`. When an interface is deleted, only the loss of its
/// address is announced, and not that of its routes.
const ROUTE_GROUPS: u32 = 0x10 | 0x40;

/// A subscription to changes. tokio has no type for netlink, but receives from any socket.
pub struct Changes(UnixDatagram);

impl Changes {
    /// Subscribes to nftables, which iptables also uses on current systems. This needs
    /// `CAP_NET_ADMIN`.
    pub fn of_rules() -> io::Result<Changes> {
        Changes::subscribe(Some(NETFILTER), RULE_GROUPS)
    }

    /// Subscribes to the routes of IPv4. Routers repeat those of IPv6 all the time.
    pub fn of_routes() -> io::Result<Changes> {
        Changes::subscribe(None, ROUTE_GROUPS)
    }

    fn subscribe(protocol: Option<Protocol>, groups: u32) -> io::Result<Changes> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
        bind(&socket, &SocketAddrNetlink::new(0, groups))?;
        UnixDatagram::from_std(socket.into()).map(Changes)
    }

    /// Returns when anything has changed since the last call. Safe to drop.
    pub async fn next(&self) {
        // An error says that announcements were lost, which is a change too.
        let _ = self.0.recv(&mut [0]).await;
        while !self.0.try_recv(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        }
    }
}
