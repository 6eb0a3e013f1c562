//! Blocked items by wake condition, so that an event wakes only the items that it may unblock.
//!
//! A blocked item is always woken, because:
//!
//! - It is registered for every condition that would help, not for one of them.
//! - A condition that occurs while the item is being processed counts as occurring afterwards.
//! - When an event helps only some items, as a free address does, as many are woken as addresses
//!   seem to be free, and at least one, which finds out.
//! - A woken item that does not fail for the same reason again wakes the next one.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use skep_proto::ids::NetworkId;

use super::{block_reason::WakeCondition, ipam::Family, pass::Item};

/// Counts commits that freed something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation(u64);

/// The blocked items.
#[derive(Debug, Default)]
pub(super) struct BlockedItems {
    by_condition: BTreeMap<WakeCondition, BTreeSet<Item>>,
    conditions: HashMap<Item, Vec<WakeCondition>>,
    /// Conditions that may have occurred since the last [`wake`](Self::wake).
    triggered: BTreeSet<WakeCondition>,
    /// Items that are retried because an address became free, and which one.
    woken: HashMap<Item, WakeCondition>,
    now: Generation,
    /// The generation in which each condition last occurred. Kept while items are being processed.
    freed_at: HashMap<WakeCondition, Generation>,
}

impl BlockedItems {
    /// Records the conditions that one commit has triggered by freeing resources.
    pub fn freed(&mut self, mut freed: BTreeSet<WakeCondition>) {
        if freed.is_empty() {
            return;
        }
        self.now.0 += 1;
        self.freed_at.extend(freed.iter().map(|condition| (*condition, self.now)));
        self.triggered.append(&mut freed);
    }

    /// Wakes the items that wait for this condition.
    pub fn trigger(&mut self, condition: WakeCondition) {
        self.triggered.insert(condition);
    }

    /// Returns the current generation, to be passed to [`finished`](Self::finished).
    pub fn now(&self) -> Generation {
        self.now
    }

    /// Removes an item while it is being processed. Events in the meantime count when it returns.
    pub fn remove(&mut self, item: &Item) {
        for condition in self.conditions.remove(item).into_iter().flatten() {
            if let Some(items) = self.by_condition.get_mut(&condition) {
                items.remove(item);
                if items.is_empty() {
                    self.by_condition.remove(&condition);
                }
            }
        }
    }

    /// Forgets when conditions last occurred. Call this when no item is being processed.
    pub fn idle(&mut self) {
        self.freed_at.clear();
    }

    /// Records that an item was processed, starting at generation `since`. It stays blocked until
    /// one of `conditions` occurs, and is done if there are none.
    pub fn finished(&mut self, item: Item, conditions: Vec<WakeCondition>, since: Generation) {
        self.remove(&item);
        if let Some(condition) = self.woken.remove(&item)
            && !conditions.contains(&condition)
        {
            // There may be more, or it left it to others.
            self.triggered.insert(condition);
        }
        for condition in &conditions {
            self.by_condition.entry(*condition).or_default().insert(item);
            if self.was_freed(condition, since) {
                self.triggered.insert(*condition);
            }
        }
        if !conditions.is_empty() {
            self.conditions.insert(item, conditions);
        }
    }

    /// Drops the item.
    pub fn forget(&mut self, item: &Item) {
        self.remove(item);
        // Its address may help another item.
        self.triggered.extend(self.woken.remove(item));
    }

    /// Returns the conditions on which items wait for an address in the network.
    pub fn of_network(&self, network: NetworkId) -> Vec<WakeCondition> {
        let of_network = |condition: &&WakeCondition| address_of(condition) == Some(network);
        self.by_condition.keys().filter(of_network).copied().collect()
    }

    /// Takes the woken items. `free` estimates the free addresses of a network and family; `None`
    /// wakes all items.
    pub fn wake(&mut self, free: impl Fn(&NetworkId, Family) -> Option<u128>) -> Vec<Item> {
        let mut all = Vec::new();
        for condition in std::mem::take(&mut self.triggered) {
            let Some(items) = self.by_condition.get(&condition) else { continue };
            let max = match condition {
                WakeCondition::Address(network, family) => {
                    let tried = self.woken.values().filter(|woken| **woken == condition).count();
                    let free = free(&network, family).unwrap_or(u128::MAX);
                    let free = usize::try_from(free).unwrap_or(usize::MAX);
                    // The last item that is being retried wakes the next one.
                    free.saturating_sub(tried).max(usize::from(tried == 0))
                }
                _ => usize::MAX,
            };
            let items: Vec<Item> = items.iter().copied().take(max).collect();
            for item in items {
                self.remove(&item);
                if matches!(condition, WakeCondition::Address(..)) {
                    self.woken.insert(item, condition);
                }
                all.push(item);
            }
        }
        all
    }

    /// Whether the condition occurred after this generation.
    fn was_freed(&self, condition: &WakeCondition, since: Generation) -> bool {
        let freed = |condition: &WakeCondition| {
            self.freed_at.get(condition).is_some_and(|moment| *moment > since)
        };
        // A new or removed network concerns all its addresses.
        freed(condition)
            || address_of(condition).is_some_and(|network| freed(&WakeCondition::Network(network)))
    }
}

/// Returns the network in which the condition waits for an address, if it waits for one.
fn address_of(condition: &WakeCondition) -> Option<NetworkId> {
    match condition {
        WakeCondition::Address(network, _) | WakeCondition::NamedAddress(network, _) => {
            Some(*network)
        }
        _ => None,
    }
}
