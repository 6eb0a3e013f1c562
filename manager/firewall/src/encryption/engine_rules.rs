//! Puts back the iptables rules of encrypted networks that a firewall has deleted.
//!
//! Their form differs between versions of the engine, which deletes only exact matches. So they are
//! restored as `iptables-save` has shown them.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use tracing::{debug, warn};

use super::Traffic;
use crate::nftables::run;

/// A rule is restored when it has been missing for this long. Meanwhile a firewall finishes its
/// reload, Engine 29.10 restores the rule itself, or the network turns out to be removed.
const RESTORE_DELAY: Duration = Duration::from_secs(2);
/// The programs that list and add rules, for IPv4 and for IPv6.
const PROGRAMS: [[&str; 2]; 2] =
    [["iptables-save", "iptables-restore"], ["ip6tables-save", "ip6tables-restore"]];

/// The rules that the engine has had, for IPv4 and for IPv6.
#[derive(Default)]
pub struct EngineRules([Seen; 2]);

impl EngineRules {
    /// Whether a rule is missing, and will be restored by a later call.
    pub fn has_missing(&self) -> bool {
        self.0.iter().flat_map(|seen| seen.0.values()).any(|rule| rule.missing_since.is_some())
    }

    /// Records the present rules, and restores the missing ones.
    pub async fn restore(&mut self, traffic: &Traffic) {
        for (seen, [save, restore]) in self.0.iter_mut().zip(PROGRAMS) {
            let listing = match run(save, "iptables", &[], "").await {
                Ok(listing) => listing,
                Err(error) => {
                    debug!(%error, "cannot read the engine's rules for encrypted networks");
                    seen.0.values_mut().for_each(|rule| rule.missing_since = None);
                    continue;
                }
            };
            let script = seen.compare(&listing, traffic, Instant::now());
            if script.is_empty() {
                continue;
            }
            match run(restore, "iptables", &["--noflush", "--wait"], &script).await {
                Ok(_) => warn!("restored the Docker Engine's rules for encrypted networks"),
                Err(error) => {
                    warn!(%error, "cannot restore the Docker Engine's rules for encrypted networks");
                    seen.0.clear();
                }
            }
        }
    }
}

/// The rules of one IP version, by VXLAN ID and target.
#[derive(Default)]
struct Seen(BTreeMap<(u32, String), Rule>);

struct Rule {
    /// The input of `iptables-restore` that adds the rule.
    script: String,
    missing_since: Option<Instant>,
}

impl Seen {
    /// Records the rules of a listing. Returns the script for those that are due to be restored.
    fn compare(&mut self, listing: &str, traffic: &Traffic, now: Instant) -> String {
        // The listing omits a table to which `nft` has added a rule that iptables cannot express.
        if listing.lines().any(|line| line.starts_with("# Table ")) {
            self.0.clear();
        }
        for rule in self.0.values_mut() {
            rule.missing_since.get_or_insert(now);
        }
        let mut table = "";
        for line in listing.lines() {
            table = line.strip_prefix('*').unwrap_or(table);
            self.0.extend(parse(table, line, traffic.port));
        }
        self.0.retain(|(id, _), _| traffic.ids.contains(id));

        let is_due = |since: &mut Instant| now - *since >= RESTORE_DELAY;
        let due = self
            .0
            .values_mut()
            .filter_map(|rule| rule.missing_since.take_if(is_due).map(|_| rule.script.as_str()));
        due.collect()
    }
}

/// Returns `None` unless the line is a rule of the engine for an encrypted network.
fn parse(table: &str, line: &str, port: u32) -> Option<((u32, String), Rule)> {
    let rule =
        line.strip_prefix("-A ").filter(|rule| rule.contains(&format!("--dport {port} ")))?;
    let (chain, target) = (rule.split(' ').next()?, rule.split(" -j ").nth(1)?.split(' ').next()?);
    // As the engine does, drop before any rule of the operator accepts.
    let command = match (table, chain, target) {
        ("filter", "INPUT", "DROP") => "-I",
        ("filter", "INPUT", "ACCEPT") | ("mangle", "OUTPUT", "MARK") => "-A",
        _ => return None,
    };
    let script = format!("*{table}\n{command} {rule}\nCOMMIT\n");
    Some(((vxlan_id(rule)?, target.to_owned()), Rule { script, missing_since: None }))
}

/// Reads the ID from the comparison in a BPF program, or from the `u32` match of older engines.
fn vxlan_id(rule: &str) -> Option<u32> {
    let quoted = rule.split('"').nth(1)?;
    if let Some((_, shifted)) = quoted.split_once("&0xffffff00=0x") {
        return u32::from_str_radix(shifted, 16).ok().map(|id| id >> 8);
    }
    let jump_if_equal = quoted.split(',').find(|instruction| instruction.starts_with("21 "))?;
    jump_if_equal.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: &str = r#"OUTPUT -p udp -m udp --dport 4789 -m u32 --u32 "0x0>>0x16&0x3c@0xc&0xffffff00=0x100100" -j MARK --set-xmark 0xd0c4e3/0xffffffff"#;
    const DROP: &str = r#"INPUT -p udp -m policy --dir in --pol none -m udp --dport 4789 -m bpf --bytecode "7,32 0 0 4294963252,7 0 0 0,64 0 0 4,116 0 0 8,21 1 0 4097,6 0 0 0,6 0 0 4294967295" -j DROP"#;
    const OWN: &str = "INPUT -p udp -m udp --dport 4789 -j ACCEPT";

    /// Compares the full listing, and then each of these a second later. Returns the scripts.
    fn scripts(listings: &[&str], id: u32) -> String {
        let (mut seen, start) = (Seen::default(), Instant::now());
        let traffic = |id| Traffic { port: 4789, ids: [id].into() };
        assert_eq!(seen.compare(&full_listing(), &traffic(4097), start), "");
        let later = |(second, listing): (u64, &&str)| {
            seen.compare(listing, &traffic(id), start + Duration::from_secs(second))
        };
        (1..).zip(listings).map(later).collect()
    }

    fn full_listing() -> String {
        format!("*mangle\n-A {MARK}\nCOMMIT\n*filter\n-A {DROP}\n-A {OWN}\nCOMMIT\n")
    }

    #[test]
    fn only_the_engines_rules_are_restored_in_their_own_form() {
        let expected = format!("*filter\n-I {DROP}\nCOMMIT\n*mangle\n-A {MARK}\nCOMMIT\n");
        assert_eq!(scripts(&["", "", ""], 4097), expected);
    }

    #[test]
    fn no_rule_is_doubled_or_outlives_its_network() {
        let upgraded = full_listing().replace("OUTPUT -p udp", "OUTPUT -m owner ! --socket-exists");
        for (case, listings, id) in [
            ("the engine restores them", ["", "", &full_listing(), ""], 4097),
            ("the engine has another form now", [upgraded.as_str(); 4], 4097),
            ("the listing is incomplete", ["# Table `filter' is incompatible"; 4], 4097),
            ("the network is removed", [""; 4], 4098),
        ] {
            assert_eq!(scripts(&listings, id), "", "{case}");
        }
    }
}
