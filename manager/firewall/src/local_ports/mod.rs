//! Has the kernel forward the ports on one address. `ruleset` writes the rules, and `forwarding`
//! keeps them in place.

mod conntrack;
mod forwarding;
mod iptables;
mod links;
mod ruleset;

use std::{net::Ipv4Addr, path::Path};

pub use self::{
    forwarding::{Forwarding, has_table},
    links::Link,
    ruleset::Forward,
};

/// A running container.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub address: Ipv4Addr,
    pub pid: u32,
    pub link: Link,
}

/// The engine gives a container's address to another only after this process has ended.
pub fn is_running(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}
