//! Whether the kernel forwards IPv4 packets.

use std::{collections::BTreeMap, fs};

/// The sysctl that sets IP forwarding for all interfaces. The kernel itself reads only the setting
/// of the interface on which a packet arrives.
pub const GLOBAL_SYSCTL: &str = "net.ipv4.ip_forward";
const FOLDER: &str = "/proc/sys/net/ipv4/conf";

/// Whether it is on, by interface. `all` is [`GLOBAL_SYSCTL`].
pub struct Forwarding(pub BTreeMap<String, bool>);

impl Forwarding {
    /// Leaves out the interfaces of containers, of which there can be thousands.
    pub fn read() -> Forwarding {
        let entries = fs::read_dir(FOLDER).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let settings = names.filter(|name| !name.starts_with("veth")).filter_map(|name| {
            let value = fs::read_to_string(format!("{FOLDER}/{name}/forwarding")).ok()?;
            Some((name, value.trim() != "0"))
        });
        Forwarding(settings.collect())
    }

    pub fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the sysctl to set if IP forwarding is off on the interface.
    pub fn off_at(&self, interface: &str) -> Option<String> {
        let is_off = |name: &str| self.0.get(name) == Some(&false);
        // In the name of a sysctl, a slash stands for the dot of an interface such as `eth0.7`.
        let own = || format!("net.ipv4.conf.{}.forwarding", interface.replace('.', "/"));
        is_off(interface).then(|| if is_off("all") { GLOBAL_SYSCTL.to_owned() } else { own() })
    }
}
