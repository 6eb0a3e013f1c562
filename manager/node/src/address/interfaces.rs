//! The addresses that this machine has.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use tokio::net::UdpSocket;

use crate::config::address_of;

/// The addresses of all interfaces at one moment, each with the name of its interface.
pub struct Interfaces(pub Vec<(String, IpAddr)>);

impl Interfaces {
    /// Reads the current addresses from the system.
    pub fn read() -> io::Result<Interfaces> {
        let all = if_addrs::get_if_addrs()?.into_iter();
        Ok(Interfaces(all.map(|interface| (interface.name.clone(), interface.ip())).collect()))
    }

    /// Returns the name of the interface that has this address.
    pub fn name_of(&self, ip: IpAddr) -> Option<&str> {
        self.0.iter().find(|(_, other)| *other == ip).map(|(name, _)| name.as_str())
    }

    /// Returns the interface's usable address in the IP version of `like`, if it has exactly one.
    pub fn address_of(&self, interface: &str, like: IpAddr) -> Option<IpAddr> {
        let own = self.0.iter().filter(|(name, _)| name == interface).map(|(_, ip)| *ip);
        let same_version: Vec<IpAddr> = own.filter(|ip| ip.is_ipv4() == like.is_ipv4()).collect();
        address_of(interface, &same_version).ok()
    }
}

/// Returns this machine's address on its default route, in the IP version of `like`.
pub async fn default_route(like: IpAddr) -> io::Result<IpAddr> {
    // Connecting a UDP socket sends nothing; it only looks up the route. The addresses are
    // reserved for documentation (RFC 5737 and 3849), so they have the default route.
    let (any, probe): (IpAddr, IpAddr) = if like.is_ipv6() {
        (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into())
    } else {
        (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::new(192, 0, 2, 1).into())
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect((probe, 9)).await?;
    Ok(socket.local_addr()?.ip())
}
