//! Load balancer addresses of nodes. An engine has a load balancer in the ingress network and in
//! each network of its tasks, and starts no task before it has their addresses.

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

use skep_objects::task::is_on_worker;
use skep_proto::{
    ids::{NetworkId, NodeId},
    swarmkit::{Network, NetworkAttachment, Node, Task},
};
use skep_store::{By, Tables};

use super::{
    block_reason::WakeCondition,
    cache::{add_freed_address, addresses, node_addresses},
    network::{self, Kind},
    released::{is_released, marked},
};

/// The networks in use on each node, with the number of tasks. Follows the commits.
#[derive(Debug, Default)]
pub(super) struct InUse {
    nodes: HashMap<NodeId, Vec<(NetworkId, u32)>>,
}

impl InUse {
    /// Reads the usage from the tables.
    pub fn of(tables: &Tables) -> InUse {
        let mut in_use = InUse::default();
        for task in tables.all::<Task>() {
            in_use.follow(None, Some(task));
        }
        in_use
    }

    /// Returns the networks that are in use on a node.
    pub fn on(&self, node: &NodeId) -> Vec<NetworkId> {
        let networks = self.nodes.get(node).into_iter().flatten();
        networks.map(|(network, _)| *network).collect()
    }

    /// Applies a change of a task. Returns the nodes that started or stopped using a network.
    pub fn follow(&mut self, old: Option<&Task>, new: Option<&Task>) -> Vec<NodeId> {
        let (old, new) = (old.and_then(uses), new.and_then(uses));
        let node = |uses: &Option<(NodeId, &Task)>| uses.as_ref().map(|(node, _)| *node);
        if node(&old) == node(&new) {
            // The networks of an assigned task do not change.
            return Vec::new();
        }
        let mut changed = Vec::new();
        for (uses, more) in [(new, true), (old, false)] {
            let Some((node, task)) = uses else { continue };
            for network in overlays(task) {
                if self.count(node, network, more) {
                    changed.push(node);
                }
            }
        }
        changed
    }

    /// Changes a count. Returns whether the network came into use or went out of use.
    fn count(&mut self, node: NodeId, network: NetworkId, more: bool) -> bool {
        let networks = self.nodes.entry(node).or_default();
        let at = networks.iter().position(|(known, _)| *known == network);
        let changed = match (at, more) {
            (Some(at), true) => {
                networks[at].1 += 1;
                false
            }
            (None, true) => {
                networks.push((network, 1));
                true
            }
            (Some(at), false) if networks[at].1 > 1 => {
                networks[at].1 -= 1;
                false
            }
            (Some(at), false) => {
                networks.swap_remove(at);
                true
            }
            (None, false) => false,
        };
        if networks.is_empty() {
            self.nodes.remove(&node);
        }
        changed
    }
}

/// The network attachments that a node keeps.
pub(super) struct Kept {
    pub attachments: Vec<NetworkAttachment>,
    /// Addresses of the others.
    pub freed: Vec<(NetworkId, IpAddr)>,
}

/// Splits a node's attachments. It needs those in `wanted` networks, and those that a task uses
/// whose assignment is not committed yet. The others are [released](super::released), and stay
/// until their network is in `expired` or is removed.
pub(super) fn keep(
    tables: &Tables,
    id: NodeId,
    node: &Node,
    wanted: &[(NetworkId, Arc<Network>)],
    expired: &[NetworkId],
) -> Kept {
    let mut kept = Kept { attachments: Vec::new(), freed: Vec::new() };
    // Managers before 18.09 put the ingress attachment there.
    let had = node.attachments.iter().chain(&node.attachment);
    for attachment in had.filter(|attachment| !attachment.addresses.is_empty()) {
        let Some(network) = network_of(attachment) else { continue };
        if kept.attachments.iter().any(|known| network_of(known) == Some(network)) {
            continue;
        }
        let is_needed = wanted.iter().any(|(id, _)| *id == network) || is_used(tables, id, network);
        let has_expired = is_released(attachment) && expired.contains(&network);
        if is_needed || (!has_expired && tables.get::<Network>(&network).is_some()) {
            kept.attachments.push(marked(attachment, !is_needed));
        } else {
            kept.freed.extend(addresses(std::slice::from_ref(attachment)));
        }
    }
    kept
}

/// Adds the addresses that the change frees.
pub(super) fn add_freed(old: &Node, new: &Node, freed: &mut BTreeSet<WakeCondition>) {
    if old.attachments == new.attachments && old.attachment == new.attachment {
        return;
    }
    let kept: Vec<_> = node_addresses(new).collect();
    for (network, address) in node_addresses(old).filter(|had| !kept.contains(had)) {
        add_freed_address(network, address, freed);
    }
}

/// Returns the ID of an attachment's network.
pub(super) fn network_of(attachment: &NetworkAttachment) -> Option<NetworkId> {
    attachment.network.as_ref()?.id.parse().ok()
}

fn is_used(tables: &Tables, node: NodeId, network: NetworkId) -> bool {
    let mut tasks = tables.find::<Task>(By::Node(node));
    tasks.any(|task| uses(task).is_some() && overlays(task).any(|used| used == network))
}

/// Returns the task and its node if the task is on a worker and has networks.
fn uses(task: &Task) -> Option<(NodeId, &Task)> {
    if task.networks.is_empty() {
        return None;
    }
    let node = task.node_id.parse().ok().filter(|_| is_on_worker(task))?;
    Some((node, task))
}

/// Returns the task's overlay networks, except the ingress network, which is on every node anyway.
pub fn overlays(task: &Task) -> impl Iterator<Item = NetworkId> + '_ {
    let networks = task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
    let overlays =
        networks.filter(|n| Kind::of(n) == Kind::Overlay && !skep_objects::network::is_ingress(n));
    overlays.filter_map(|network| network.id.parse().ok())
}

/// Returns the first overlay network of a task in which the node has no load balancer address. The
/// engine does not start the task without one.
pub fn network_without_address<'t>(node: &Node, task: &'t Task) -> Option<&'t Network> {
    let networks = task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
    let mut overlays = networks.filter(|network| Kind::of(network) == Kind::Overlay);
    let had = || node.attachments.iter().chain(&node.attachment);
    overlays.find(|network| {
        let id = network.id.parse().ok();
        !had().any(|attachment| network_of(attachment) == id && !attachment.addresses.is_empty())
    })
}

/// Returns whether every node gets an attachment to this network. That is true only of the ingress
/// network, once it is allocated.
pub(super) fn is_on_every_node(network: &Network) -> bool {
    skep_objects::network::is_ingress(network) && network::is_allocated(network)
}
