//! The nameservers of containers. Since version 29, Docker's clients cannot read a list of services
//! in which one of them is not an IP address.

use std::net::{IpAddr, Ipv6Addr};

#[derive(Debug, thiserror::Error)]
#[error("the DNS server {0:?} is not an IP address; write it as 192.0.2.53")]
pub struct InvalidNameserver(String);

/// Accepts an IP address. An IPv6 address may have a zone.
pub fn check(text: &str) -> Result<(), InvalidNameserver> {
    let is_valid = match text.split_once('%') {
        Some((address, zone)) => !zone.is_empty() && address.parse::<Ipv6Addr>().is_ok(),
        None => text.parse::<IpAddr>().is_ok(),
    };
    if is_valid { Ok(()) } else { Err(InvalidNameserver(text.to_owned())) }
}
