//! Takes the task's network down. If a VPN ends before its guests, that keeps them from reaching
//! anything without the tunnel.

use std::{fs, io};

use rustix::net::{AddressFamily, SendFlags, SocketType, netdevice::name_to_index, send, socket};
use serde_json::Value;

use crate::text;

/// From the kernel's headers for netlink.
const RTM_SETLINK: u16 = 19;
const NLM_F_REQUEST: u16 = 1;
const IFF_UP: u32 = 1;
const MESSAGE_BYTES: u32 = 32;

/// The indexes of the interfaces that the engine has created. A tunnel is not among them, because
/// its traffic would take the default route from the moment that it is down.
pub struct Interfaces(Vec<u32>);

impl Interfaces {
    /// Must be called before the real container starts. Finds none unless the `holder` has
    /// addresses of its own, and so is not on the host's network.
    pub fn of(holder: &Value) -> io::Result<Interfaces> {
        if !has_own_network(holder) {
            return Ok(Interfaces(Vec::new()));
        }
        let netlink = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
        let table = fs::read_to_string("/proc/self/net/dev")?;
        let names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
        let indexes = names.filter(|name| *name != "lo").map(|name| name_to_index(&netlink, name));
        Ok(Interfaces(indexes.collect::<Result<_, _>>()?))
    }

    pub fn take_down(&self) -> io::Result<()> {
        let netlink = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
        for index in &self.0 {
            send(&netlink, &link_down(*index), SendFlags::empty())?;
        }
        Ok(())
    }
}

fn has_own_network(holder: &Value) -> bool {
    let mut networks = holder["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    holder["HostConfig"]["NetworkMode"] != "host"
        && networks.any(|(_, network)| !text(&network["IPAddress"]).is_empty())
}

/// Builds a `nlmsghdr` and an `ifinfomsg` that clear the flag `IFF_UP`.
fn link_down(index: u32) -> Vec<u8> {
    let (sequence_and_port, family_and_type, flags) = ([0; 8], [0; 4], [0; 4]);
    let parts: [&[u8]; 8] = [
        &MESSAGE_BYTES.to_ne_bytes(),
        &RTM_SETLINK.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_port,
        &family_and_type,
        &index.to_ne_bytes(),
        &flags,
        &IFF_UP.to_ne_bytes(),
    ];
    parts.concat()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_network_of_the_host_is_never_taken_down() {
        let holder = |mode: &str, address: &str| {
            let networks = json!({ "Networks": { "any": { "IPAddress": address } } });
            json!({ "HostConfig": { "NetworkMode": mode }, "NetworkSettings": networks })
        };

        assert!(has_own_network(&holder("default", "10.0.1.3")));
        assert!(!has_own_network(&holder("host", "10.0.1.3")));
        assert!(!has_own_network(&holder("default", "")));
    }
}
