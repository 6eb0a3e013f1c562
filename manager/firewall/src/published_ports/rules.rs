//! The machine's rules, as `iptables-save` prints them. If in doubt, a connection passes.

use std::{collections::BTreeSet, fs, net::Ipv4Addr, process::Command};

/// The chain for ports in the mode `host`, in the tables `nat` and `filter`.
pub const HOST_CHAIN: &str = "DOCKER";
/// The chain for ports in the mode `ingress`, in the tables `nat` and `filter`.
pub const INGRESS_CHAIN: &str = "DOCKER-INGRESS";
/// The file that lists the loaded iptables tables. Only the legacy backend uses it.
const LEGACY_TABLES: &str = "/proc/net/ip_tables_names";

#[derive(Default)]
pub struct Rules {
    nat: Vec<Rule>,
    filter: Vec<Rule>,
    has_drop_policy: bool,
}

struct Rule {
    chain: String,
    /// The words before the target.
    conditions: Vec<String>,
    target: String,
    /// The address of a DNAT rule.
    destination: Option<Ipv4Addr>,
}

/// The first packet of a visitor, after NAT.
pub struct Connection<'a> {
    /// The `nat` chain that has forwarded the packet: [`HOST_CHAIN`] or [`INGRESS_CHAIN`].
    pub chain: &'a str,
    pub uplink: &'a str,
    /// The bridges through one of which the packet leaves.
    pub bridges: &'a [&'a str],
}

impl Rules {
    /// Reads the rules with `iptables-save`, and blocks meanwhile. Returns `None` if the program is
    /// missing, or may not show all rules.
    pub fn read() -> Option<Rules> {
        let output = Command::new("iptables-save").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let legacy_tables = fs::read_to_string(LEGACY_TABLES).unwrap_or_default();
        Rules::parse(&text, &legacy_tables).filter(|_| output.status.success())
    }

    pub fn parse(text: &str, legacy_tables: &str) -> Option<Rules> {
        let may_use_other_backend = legacy_tables.lines().any(|table| table == "nat")
            && !text.lines().any(|line| line.starts_with(":DOCKER "));
        // The listing omits a table to which `nft` has added a rule that iptables cannot express.
        let is_incomplete = text.lines().any(|line| line.starts_with("# Table "));
        if may_use_other_backend || is_incomplete {
            return None;
        }
        let mut rules = Rules::default();
        let mut table = "";
        for line in text.lines() {
            table = line.strip_prefix('*').unwrap_or(table);
            match table {
                "nat" => rules.nat.extend(Rule::parse(line)),
                "filter" if line.starts_with(":FORWARD DROP") => rules.has_drop_policy = true,
                "filter" => rules.filter.extend(Rule::parse(line)),
                _ => {}
            }
        }
        Some(rules)
    }

    /// Returns whether this chain of the `nat` table is reachable from `PREROUTING`.
    pub fn has_nat_chain(&self, chain: &str) -> bool {
        reachable(&self.nat, "PREROUTING", |_| true).iter().any(|rule| rule.target == chain)
    }

    /// Returns the addresses to which this `nat` chain forwards incoming connections.
    pub fn destinations(&self, chain: &str) -> impl Iterator<Item = Ipv4Addr> {
        let rules = self.nat.iter().filter(move |rule| rule.chain == chain);
        rules.filter_map(|rule| rule.destination)
    }

    /// Whether the chain FORWARD drops by default, and has no rule that may accept the connection.
    pub fn drops(&self, connection: &Connection<'_>) -> bool {
        let rules = reachable(&self.filter, "FORWARD", |rule| rule.may_match(connection));
        let drops_rest = |rule: &&Rule| {
            rule.chain == "FORWARD"
                && rule.conditions.is_empty()
                && ["DROP", "REJECT"].contains(&rule.target.as_str())
        };
        let accepts = |rule: &&Rule| ["ACCEPT", "NFQUEUE"].contains(&rule.target.as_str());
        (self.has_drop_policy || rules.iter().any(drops_rest)) && !rules.iter().any(accepts)
    }
}

/// Returns the rules that satisfy `select` in a chain, and in all chains to which those rules jump.
fn reachable<'r>(
    table: &'r [Rule],
    first_chain: &'r str,
    select: impl Fn(&Rule) -> bool,
) -> Vec<&'r Rule> {
    let mut seen = BTreeSet::from([first_chain]);
    let mut open = vec![first_chain];
    let mut found = Vec::new();
    while let Some(chain) = open.pop() {
        for rule in table.iter().filter(|rule| rule.chain == chain && select(rule)) {
            found.push(rule);
            if seen.insert(&rule.target) {
                open.push(&rule.target);
            }
        }
    }
    found
}

impl Rule {
    fn parse(line: &str) -> Option<Rule> {
        let words = Vec::from_iter(line.strip_prefix("-A ")?.split(' '));
        let (chain, words) = words.split_first()?;
        let jump = words.iter().rposition(|word| ["-j", "-g"].contains(word))?;
        let (conditions, action) = words.split_at(jump);
        let destination = match action {
            [_, "DNAT", "--to-destination", to, ..] => to.split(':').next()?.parse().ok(),
            _ => None,
        };
        Some(Rule {
            chain: (*chain).to_owned(),
            conditions: conditions.iter().map(|word| (*word).to_owned()).collect(),
            target: (*action.get(1)?).to_owned(),
            destination,
        })
    }

    fn may_match(&self, connection: &Connection<'_>) -> bool {
        let is_for_other_mode = [HOST_CHAIN, INGRESS_CHAIN].contains(&self.target.as_str())
            && self.target != connection.chain;
        let is_new = |states: &str| states.split(',').any(|state| ["NEW", "DNAT"].contains(&state));
        let is_bridge =
            |name| connection.bridges.iter().any(|bridge| names_interface(name, bridge));
        !is_for_other_mode
            && self.condition("-i").is_none_or(|name| names_interface(name, connection.uplink))
            && self.condition("-o").is_none_or(is_bridge)
            && self.condition("-p") != Some("icmp")
            && self.condition("--ctstate").or_else(|| self.condition("--state")).is_none_or(is_new)
    }

    /// Returns the value of a match option, unless it is negated.
    fn condition(&self, option: &str) -> Option<&str> {
        let at = self.conditions.iter().position(|word| word == option)?;
        let is_negated = self.conditions[..at].last().is_some_and(|word| word == "!");
        self.conditions.get(at + 1).filter(|_| !is_negated).map(String::as_str)
    }
}

/// Returns whether a rule's interface name matches `interface`. A name that ends with `+` is a
/// prefix.
fn names_interface(name: &str, interface: &str) -> bool {
    name.strip_suffix('+').map_or(name == interface, |prefix| interface.starts_with(prefix))
}
