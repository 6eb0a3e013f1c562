//! Load balancer addresses that a node no longer needs, but that its engine may still use.
//!
//! An engine takes its address when it creates a network for a task, and keeps it while a container
//! is attached. A task can arrive just before the message that withdraws the address. So the
//! attachment is first marked as released: it is hidden from the engine, and stays in the stored
//! node, where the next task finds the same address. It is freed when the engine has had time to
//! drop it.

use std::{collections::BTreeMap, time::Duration};

use skep_proto::{
    ids::{NetworkId, NodeId},
    swarmkit::{NetworkAttachment, Node},
};
use skep_store::Tables;

use super::nodes::network_of;

/// The driver option that marks a node's attachment as released.
const RELEASED_OPTION: &str = "skep.released";

/// The interval at which released addresses age. A leader that stalls misses ticks, so that time
/// does not count.
pub(super) const TICK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of ticks until a released address is freed, which takes 30 to 35 s. An engine that
/// has not heard from its manager for half as long starts a new session, in which it gets its
/// addresses before its tasks.
const TICKS_UNTIL_FREE: u32 = 7;

/// Returns whether a node has this attachment only to keep its address reserved.
pub fn is_released(attachment: &NetworkAttachment) -> bool {
    attachment.driver_attachment_opts.contains_key(RELEASED_OPTION)
}

/// Returns the attachment, marked as released or not.
pub(super) fn marked(attachment: &NetworkAttachment, is_released: bool) -> NetworkAttachment {
    let mut attachment = attachment.clone();
    if is_released {
        attachment.driver_attachment_opts.insert(RELEASED_OPTION.to_owned(), String::new());
    } else {
        attachment.driver_attachment_opts.remove(RELEASED_OPTION);
    }
    attachment
}

/// The ages of the released addresses, in ticks. A new leader starts them at zero.
#[derive(Debug, Default)]
pub(super) struct ReleasedAddresses(BTreeMap<NodeId, BTreeMap<NetworkId, u32>>);

impl ReleasedAddresses {
    /// Reads the released addresses from the tables.
    pub fn of(tables: &Tables) -> ReleasedAddresses {
        let mut released = ReleasedAddresses::default();
        for node in tables.all::<Node>() {
            let Ok(id) = node.id.parse() else { continue };
            released.follow(id, Some(node));
        }
        released
    }

    /// Applies a change or the removal of a node.
    pub fn follow(&mut self, id: NodeId, node: Option<&Node>) {
        let before = self.0.remove(&id).unwrap_or_default();
        let attachments = node.into_iter().flat_map(|node| &node.attachments);
        let ages: BTreeMap<NetworkId, u32> = attachments
            .filter(|attachment| is_released(attachment))
            .filter_map(network_of)
            .map(|network| (network, before.get(&network).copied().unwrap_or(0)))
            .collect();
        if !ages.is_empty() {
            self.0.insert(id, ages);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ages all addresses. Returns the nodes that have one to free.
    pub fn tick(&mut self) -> Vec<NodeId> {
        for age in self.0.values_mut().flat_map(BTreeMap::values_mut) {
            *age = age.saturating_add(1);
        }
        self.0.keys().filter(|node| !self.expired(node).is_empty()).copied().collect()
    }

    /// Returns the networks in which the node's address can be freed.
    pub fn expired(&self, node: &NodeId) -> Vec<NetworkId> {
        let ages = self.0.get(node).into_iter().flatten();
        ages.filter(|(_, age)| **age >= TICKS_UNTIL_FREE).map(|(network, _)| *network).collect()
    }

    /// Returns the nodes that have a released address in the network.
    pub fn nodes_in(&self, network: NetworkId) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(move |(_, ages)| ages.contains_key(&network)).map(|(node, _)| *node)
    }
}
