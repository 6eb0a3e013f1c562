//! Lets forwarded connections pass the engine's iptables rules. These drop what the engine has not
//! published itself, and no rule in another table can override that.

use std::collections::BTreeSet;

use super::ruleset::{Forward, TABLE};
use crate::nftables::{self, Error};

/// The engine's chains that would drop the connections: that of its own ports, and up to Engine 28
/// the one that separates its bridges. Both come after `DOCKER-USER`, so the user's rules apply.
const CHAINS: [&str; 2] = ["DOCKER", "DOCKER-ISOLATION-STAGE-2"];
const OTHER_BACKEND: &str = "Docker's firewall backend is nftables, which drops the traffic; \
    set \"firewall-backend\": \"iptables\" in daemon.json, and restart Docker";

/// Adds the missing rules, and deletes those that are no longer needed.
pub async fn update(ports: &[Forward]) -> anyhow::Result<()> {
    let listing = match nftables::run("iptables", "iptables", &["--wait", "-S"], "").await {
        Err(Error::Missing { .. }) => String::new(),
        listed => listed?,
    };
    if !listing.lines().any(|line| line == "-N DOCKER")
        && nftables::list(&["table", "ip", "docker-bridges"]).await.is_ok()
    {
        anyhow::bail!(OTHER_BACKEND);
    }
    let changes = changes(&listing, ports);
    if changes.is_empty() {
        return Ok(());
    }
    let script = format!("*filter\n{}\nCOMMIT\n", changes.join("\n"));
    let restored = nftables::run("iptables-restore", "iptables", &["--wait", "--noflush"], &script);
    Ok(restored.await.map(drop)?)
}

/// Returns the commands after which the rules for these ports are the first in each chain.
/// `listing` is the output of `iptables -S`.
fn changes(listing: &str, ports: &[Forward]) -> Vec<String> {
    // Connections to a loopback address do not pass these chains.
    let forwarded = ports.iter().filter(|port| !port.address.ip().is_loopback());
    let wanted = BTreeSet::from_iter(forwarded.flat_map(|port| {
        port.targets.iter().map(|target| (*port.address.ip(), target.link.subnet.as_str()))
    }));
    // Versions of iptables print a rule differently, so its comment identifies it.
    let comment = |(address, subnet): &(_, &str)| format!("\"{TABLE} {address} {subnet}\"");

    let mut changes = Vec::new();
    for chain in CHAINS {
        if !listing.lines().any(|line| line.strip_prefix("-N ") == Some(chain)) {
            continue;
        }
        let prefix = format!("-A {chain} ");
        let rules = Vec::from_iter(listing.lines().filter_map(|line| line.strip_prefix(&prefix)));
        let own = Vec::from_iter(rules.iter().filter(|it| it.contains(&format!("\"{TABLE} "))));
        if own.len() == wanted.len()
            && wanted.iter().zip(&rules).all(|(it, rule)| rule.contains(&comment(it)))
        {
            continue;
        }
        changes.extend(own.iter().map(|rule| format!("-D {chain} {rule}")));
        changes.extend(wanted.iter().rev().map(|it @ (address, subnet)| {
            format!(
                "-I {chain} -m conntrack --ctstate DNAT --ctorigdst {address} \
                 --ctreplsrc {subnet} -m comment --comment {} -j ACCEPT",
                comment(it)
            )
        }));
    }
    changes
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::local_ports::{Link, Target};

    #[test]
    fn the_iptables_rule_is_changed_only_if_it_is_missing_displaced_or_unused() {
        let (gateway, subnet) = (Ipv4Addr::new(172, 18, 0, 1), "172.18.0.0/16".into());
        let link = Link { name: "veth0".into(), index: 9, gateway, subnet };
        let targets = vec![Target { address: Ipv4Addr::new(172, 18, 0, 2), pid: 1, link }];
        let on = |address: &str| {
            let (address, targets) = (address.parse().unwrap(), targets.clone());
            [Forward { address, is_udp: false, target_port: 80, targets }]
        };
        let own = "-A DOCKER -m comment --comment \"skep-ports 192.0.2.1 172.18.0.0/16\" -j ACCEPT";
        let drop = "-A DOCKER -o docker_gwbridge -j DROP";

        for (listing, address, expected) in [
            (vec!["-N DOCKER", own, drop], "192.0.2.1:80", vec![]),
            (vec!["-N DOCKER", drop], "192.0.2.1:80", vec!["-I"]),
            (vec!["-N DOCKER", drop, own], "192.0.2.1:80", vec!["-D", "-I"]),
            (vec!["-N DOCKER", own, drop], "192.0.2.2:80", vec!["-D", "-I"]),
            (vec!["-N DOCKER", own, drop], "127.0.0.1:80", vec!["-D"]),
            (vec![], "192.0.2.1:80", vec![]),
        ] {
            let changes = changes(&listing.join("\n"), &on(address));
            let commands = Vec::from_iter(changes.iter().map(|change| &change[..2]));
            assert_eq!(commands, expected, "{listing:?} {address}");
        }
    }
}
