//! Writes the nftables rules that forward the ports.

use std::{collections::BTreeSet, net::SocketAddrV4};

use super::Target;

/// The name of both tables, in the families `ip` and `bridge`.
pub const TABLE: &str = "skep-ports";
/// The conntrack label of a connection to one of the ports. Unlike a mark, no VPN overwrites it.
const LABEL: u8 = 115;
/// Tells the bridge which packets to check. It is set after routing, and the container never sees
/// it. The bridge cannot read the label without tracking all bridged traffic of the machine.
const MARK: u32 = 0x736b_0001;

/// A port with an IPv4 address, and the containers to which it leads.
#[derive(Clone, Debug, PartialEq)]
pub struct Forward {
    pub address: SocketAddrV4,
    pub is_udp: bool,
    pub target_port: u16,
    pub targets: Vec<Target>,
}

impl Forward {
    fn rule(&self) -> Option<String> {
        let (ip, port) = (self.address.ip(), self.address.port());
        let protocol = if self.is_udp { "udp" } else { "tcp" };
        let labelled = format!("ip daddr {ip} {protocol} dport {port} ct label set {LABEL}");
        let Some(first) = self.targets.first() else {
            // On a loopback address, the relay lets the connection wait.
            return (!ip.is_loopback()).then(|| format!("{labelled} accept"));
        };
        let source = ip.is_loopback().then(|| format!("ip saddr set {} ", first.link.gateway));
        let source = source.unwrap_or_default();
        let choices = self.targets.iter().enumerate();
        let choices = Vec::from_iter(choices.map(|(at, it)| format!("{at} : {}", it.address)));
        Some(format!(
            "{labelled} {source}dnat to numgen random mod {} map {{ {} }} : {}",
            choices.len(),
            choices.join(", "),
            self.target_port
        ))
    }
}

/// Returns the script that deletes the tables, whether or not they exist.
pub fn removal() -> String {
    ["ip", "bridge"].map(|of| format!("table {of} {TABLE}\ndelete table {of} {TABLE}\n")).concat()
}

/// Returns the script that replaces all rules. The connections and their timers stay.
pub fn script(ports: &[Forward]) -> String {
    let rules = |on_loopback: bool| {
        let ports = ports.iter().filter(|port| port.address.ip().is_loopback() == on_loopback);
        lines(ports.filter_map(Forward::rule))
    };
    let (loopback, others) = (rules(true), rules(false));
    let targets = || ports.iter().flat_map(|port| &port.targets);
    let hairpin = lines(targets().map(|it| format!("ip saddr {} masquerade", it.link.subnet)));
    let links = lines(
        targets().map(|it| format!("ip daddr {} oifname \"{}\" accept", it.address, it.link.name)),
    );
    let ours = format!("ct label {LABEL}");
    let to_loopback = format!("{ours} ct original ip daddr 127.0.0.0/8");
    // With br_netfilter, a container's packet passes the bridge before the IP hook postrouting.
    let request = format!("{ours} ct direction original ct status dnat");
    let bridged = lines(
        targets().map(|it| format!("{request} ip saddr {} jump mark_request", it.link.subnet)),
    );
    let client = "ip daddr . tcp dport";

    format!(
        "table ip {TABLE}
flush table ip {TABLE}
table bridge {TABLE}
flush table bridge {TABLE}
table ip {TABLE} {{
  chain ports {{
    {others}
  }}
  chain loopback_ports {{
    {loopback}
  }}
  chain nat_prerouting {{
    type nat hook prerouting priority -101
    fib daddr type local jump ports
  }}
  chain nat_output {{
    type nat hook output priority -101
    ip daddr 127.0.0.0/8 goto loopback_ports
    fib daddr type local jump ports
  }}
  chain hairpin {{
    {hairpin}
  }}
  chain nat_postrouting {{
    type nat hook postrouting priority 99
    {to_loopback} masquerade
    {ours} ct status dnat jump hairpin
  }}

  # The kernel routes no loopback address to a bridge, unless route_localnet is set. That would
  # open the machine's loopback services to containers whenever the rules are flushed. So packets
  # have the gateway's address while they are routed.
  chain loopback_request {{
    type filter hook output priority -150
    {to_loopback} ct direction original ip saddr set ct reply ip daddr
  }}
  chain loopback_reply {{
    type filter hook prerouting priority -90
    {to_loopback} ct direction reply ip daddr set ct reply ip daddr
  }}
  chain loopback_delivery {{
    type filter hook input priority 150
    {to_loopback} ct direction reply ip daddr set ct original ip saddr
  }}

  # For 15 s, a client does not learn that its connection was refused. It repeats its SYN, which
  # then reaches another replica or the next task.
  set waiting {{ type ipv4_addr . inet_service; flags dynamic, timeout; timeout 15s; size 65535; }}
  set refused {{ type ipv4_addr . inet_service; flags dynamic, timeout; timeout 45s; size 65535; }}
  chain refusal {{
    {client} != @refused add @waiting {{ {client} }} add @refused {{ {client} }}
    {client} @waiting drop
  }}
  chain refusal_by_task {{
    type filter hook prerouting priority -150
    {ours} ct direction reply tcp flags & rst == rst ct status & assured == 0 jump refusal
  }}
  chain refusal_by_machine {{
    type filter hook output priority -149
    {ours} ct direction reply tcp flags & rst == rst ct status & assured == 0 jump refusal
  }}

  # The engine gives the address of a container that has ended to the next one, also while the
  # daemon is stopped. So the bridge delivers only to the interfaces of the tasks.
  chain mark_request {{
    ct state new meta mark set {MARK}
    meta l4proto udp meta mark set {MARK}
  }}
  chain mark_routed {{
    type filter hook postrouting priority 200
    {request} jump mark_request
  }}
  chain mark_bridged {{
    type filter hook forward priority 200
    {bridged}
  }}
}}
table bridge {TABLE} {{
  chain tasks {{
    {links}
    drop
  }}
  chain delivery {{
    type filter hook postrouting priority 0
    meta mark {MARK} jump tasks
  }}
}}
"
    )
}

/// Joins rules, each only once.
fn lines(rules: impl Iterator<Item = String>) -> String {
    Vec::from_iter(BTreeSet::from_iter(rules)).join("\n    ")
}
