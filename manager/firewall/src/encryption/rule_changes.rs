//! The kernel's announcements of changes in nftables, which iptables also uses on current systems.

use std::io::{self, ErrorKind};

use rustix::net::{
    AddressFamily, SocketFlags, SocketType, bind,
    netlink::{NETFILTER, SocketAddrNetlink},
    socket_with,
};
use tokio::net::UnixDatagram;

/// The mask of the group `NFNLGRP_NFTABLES`.
const GROUPS: u32 = 1 << 6;

/// A subscription to the changes. tokio has no type for netlink, but receives from any socket.
pub struct RuleChanges(UnixDatagram);

impl RuleChanges {
    /// Subscribes. This needs `CAP_NET_ADMIN`.
    pub fn subscribe() -> io::Result<RuleChanges> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(NETFILTER))?;
        bind(&socket, &SocketAddrNetlink::new(0, GROUPS))?;
        UnixDatagram::from_std(socket.into()).map(RuleChanges)
    }

    /// Returns when any rule has changed since the last call. Safe to drop.
    pub async fn next(&self) {
        // An error says that announcements were lost, which is a change too.
        let _ = self.0.recv(&mut [0]).await;
        while !self.0.try_recv(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        }
    }
}
