//! Whether this machine has IPv6, and whether it keeps it when the engine turns on forwarding.

use std::fs;

use skep_objects::network::subnets::is_bridge_of_engine;

/// `IFA_F_PERMANENT`: an address without it has a lifetime, as those from a router have.
const PERMANENT: u32 = 0x80;
/// `RTF_ADDRCONF`: the kernel has learned the route from a router advertisement.
const ADVERTISED: u32 = 0x4_0000;

#[derive(Debug, PartialEq)]
pub enum HostIpv6 {
    /// No visitor can come over IPv6.
    Absent,
    Stable,
    /// A kernel that forwards ignores router advertisements, unless `accept_ra` is 2. This
    /// interface would lose its address or its route within the hour.
    NeedsAdvertisements(String),
}

/// Reads only `/proc`, which does not block.
pub fn read() -> HostIpv6 {
    let text = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let accept_ra = |name: &str| text(&format!("/proc/sys/net/ipv6/conf/{name}/accept_ra"));
    judge(&text("/proc/net/if_inet6"), &text("/proc/net/ipv6_route"), accept_ra)
}

fn judge(addresses: &str, routes: &str, accept_ra: impl Fn(&str) -> String) -> HostIpv6 {
    let has =
        |flags: &str, bit: u32| u32::from_str_radix(flags, 16).is_ok_and(|all| all & bit != 0);
    let (mut has_address, mut learning) = (false, Vec::new());
    for line in addresses.lines() {
        if let [_, _, _, "00", flags, name] = Vec::from_iter(line.split_whitespace())[..]
            && !is_bridge_of_engine(name)
        {
            has_address = true;
            learning.extend((!has(flags, PERMANENT)).then_some(name));
        }
    }
    for line in routes.lines() {
        if let [.., flags, name] = Vec::from_iter(line.split_whitespace())[..] {
            learning.extend(has(flags, ADVERTISED).then_some(name));
        }
    }
    // With 0, a program such as systemd-networkd reads the advertisements.
    match learning.into_iter().find(|name| accept_ra(name).trim() == "1") {
        _ if !has_address => HostIpv6::Absent,
        Some(name) => HostIpv6::NeedsAdvertisements(name.to_owned()),
        None => HostIpv6::Stable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_is_safe_unless_the_kernel_reads_router_advertisements() {
        let (fixed, learned) = ("2001 02 40 00 80 eth0", "2001 02 40 00 00 eth0");
        let (set, advertised) = ("0 00 0 00 fe80 400 1 0 00000003 eth0", "0 00 00450003 eth0");
        let at_risk = || HostIpv6::NeedsAdvertisements("eth0".into());
        for (addresses, routes, accept_ra, expected) in [
            ("", "", "1", HostIpv6::Absent),
            ("fe80 02 40 20 80 eth0\n0001 01 80 10 80 lo", advertised, "1", HostIpv6::Absent),
            ("2001 11 40 00 82 br-7421b2c1911a", "", "1", HostIpv6::Absent),
            (fixed, set, "1", HostIpv6::Stable),
            (fixed, advertised, "1\n", at_risk()),
            (learned, set, "1", at_risk()),
            (learned, advertised, "2", HostIpv6::Stable),
            (learned, set, "0", HostIpv6::Stable),
        ] {
            let found = judge(addresses, routes, |_| accept_ra.to_owned());
            assert_eq!(found, expected, "{addresses} {routes} {accept_ra}");
        }
    }
}
