//! Machines that have the certificate of a node that runs elsewhere, as after a disk was cloned.
//!
//! The leader lists them in a label of the node, so that they stay refused after a change of
//! leader, and while the original reboots. An operator lets one of them in by removing the label.

use std::fmt;

use skep_proto::{
    pairing::{ENGINE_LABEL, label, labels_mut},
    swarmkit::Node,
};
use skep_store::Tables;

use crate::names;

/// The label of a node that lists its clones: `IP=HOSTNAME`, separated by spaces.
pub const LABEL: &str = "skep.clones";

/// The most clones that one node's label lists. Further ones are refused only while the original
/// answers.
pub const CLONES_MAX: usize = 16;

/// The longest host name that Linux allows.
const HOSTNAME_CHARS_MAX: usize = 64;

/// A machine as a manager sees it. Machines behind one NAT differ only in their host names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Machine {
    /// The IP address that its calls come from. Empty if it has never called.
    pub ip: String,
    hostname: String,
}

impl Machine {
    /// Creates a machine. The node has chosen the host name, so unusual characters are dropped.
    pub fn new(ip: &str, hostname: &str) -> Machine {
        let is_usual = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
        let hostname = hostname.chars().filter(is_usual).take(HOSTNAME_CHARS_MAX).collect();
        Machine { ip: ip.to_owned(), hostname }
    }

    /// Returns the machine that has had the node's last session.
    pub fn of(node: &Node) -> Machine {
        Machine::new(node.status.as_ref().map_or("", |status| &status.addr), names::hostname(node))
    }

    /// Whether both machines have the same host name.
    pub fn has_hostname_of(&self, other: &Machine) -> bool {
        self.hostname == other.hostname
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.hostname.as_str() {
            "" => f.write_str(&self.ip),
            hostname => write!(f, "{} ({hostname})", self.ip),
        }
    }
}

/// Returns the node whose label lists the clones of this node's machine: the engine of a paired
/// daemon, because clients see only that, and otherwise the node itself.
pub fn listing_node<'a>(tables: &'a Tables, node: &'a Node) -> &'a Node {
    let engine = label(node, ENGINE_LABEL).and_then(|id| tables.get_text::<Node>(id));
    engine.map_or(node, |engine| engine)
}

/// Returns the clones in the node's label.
pub fn listed(node: &Node) -> Vec<Machine> {
    let words = label(node, LABEL).unwrap_or_default().split_whitespace();
    let pairs = words.filter_map(|word| word.split_once('='));
    pairs.map(|(ip, hostname)| Machine::new(ip, hostname)).collect()
}

/// Writes the node's label, or removes it if there are no clones.
pub fn set_listed(node: &mut Node, clones: &[Machine]) {
    if clones.is_empty() {
        labels_mut(node).remove(LABEL);
        return;
    }
    let words: Vec<_> = clones.iter().map(|it| format!("{}={}", it.ip, it.hostname)).collect();
    labels_mut(node).insert(LABEL.to_owned(), words.join(" "));
}

/// Whether a call in this node's name from this IP address comes from one of its listed clones.
pub fn is_clone_at(tables: &Tables, node_id: &str, ip: &str) -> bool {
    let Some(node) = tables.get_text::<Node>(node_id) else { return false };
    let clones = listed(listing_node(tables, node));
    clones.iter().any(|clone| clone.ip == ip) && Machine::of(node).ip != ip
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_cannot_add_another_clone_to_the_label() {
        let clones = [Machine::new("192.0.2.3", "a 192.0.2.1=b\n"), Machine::new("fd00::3", "")];
        let mut node = Node::default();

        set_listed(&mut node, &clones);

        assert_eq!(label(&node, LABEL), Some("192.0.2.3=a192.0.2.1b fd00::3="));
        assert_eq!(listed(&node), clones);
    }
}
