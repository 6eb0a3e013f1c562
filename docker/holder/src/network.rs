//! The interfaces that the engine has given the task's network.

use std::{fs, io};

use rustix::net::{AddressFamily, SocketType, netdevice::name_to_index, socket};
use skep_docker_types::Container;

use crate::netlink;

/// From the kernel's headers for links.
const RTM_SETLINK: u16 = 19;
const IFF_UP: u32 = 1;
const LOOPBACK: u32 = 1;

/// The indexes of the interfaces, without the loopback.
#[derive(Clone)]
pub struct Interfaces(Vec<u32>);

impl Interfaces {
    /// Must be called before the real container starts. Returns `None` unless the `holder` has
    /// addresses of its own, and so is not on the host's network.
    pub fn of(holder: &Container) -> io::Result<Option<Interfaces>> {
        if !has_own_network(holder) {
            return Ok(None);
        }
        let netlink = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
        let table = fs::read_to_string("/proc/self/net/dev")?;
        let names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
        let indexes = names.filter(|name| *name != "lo").map(|name| name_to_index(&netlink, name));
        Ok(Some(Interfaces(indexes.collect::<Result<_, _>>()?)))
    }

    /// Whether the real container has added this interface, as a VPN adds its tunnel.
    pub fn is_added(&self, index: u32) -> bool {
        index != LOOPBACK && !self.0.contains(&index)
    }

    /// Cuts the network off. A tunnel stays up, because its traffic would take other routes.
    pub fn take_down(&self) {
        for index in &self.0 {
            let (family_and_type, flags) = ([0; 4], [0; 4]);
            let link = [family_and_type, index.to_ne_bytes(), flags, IFF_UP.to_ne_bytes()];
            // The engine may have removed the interface.
            let _ = netlink::request(RTM_SETLINK, 0, link.as_flattened());
        }
    }
}

fn has_own_network(holder: &Container) -> bool {
    let mut endpoints = holder.network_settings.networks.values();
    holder.host_config.network_mode != "host" && endpoints.any(|it| !it.ip_address.is_empty())
}
