//! Makes one cause one message. Pure.
//!
//! The first message waits until the consequences have shown. Those that come later cause no
//! message while the receiver knows the cause. An outage of a service always does.

use std::{collections::BTreeSet, time::Duration};

use skep_diagnosis::Id;
use skep_proto::skep::NotificationItem as Item;

use crate::{
    history::History,
    key::{Key, Topic, keys, kind, topic},
};

/// A problem waits at most this long for its consequences. Tasks that are not replaced count as
/// an outage within this time.
pub const HOLD_TIMEOUT: Duration = Duration::from_secs(60);
/// A warning that begins this soon after the loss of a machine is its consequence.
const CONSEQUENCE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Failed tasks are counted for five minutes, so that finding outlasts the outage.
const FAILURES_TIMEOUT: Duration = Duration::from_secs(6 * 60);

/// The findings that were reported to a receiver and have not ended.
pub struct Causes<'h> {
    history: &'h History,
    open: BTreeSet<Key>,
    machines: Vec<Key>,
}

impl<'h> Causes<'h> {
    pub fn new(reported: &[Item], history: &'h History) -> Causes<'h> {
        let problems = reported.iter().filter(|item| item.is_problem).flat_map(keys);
        let open = BTreeSet::from_iter(problems.filter(|key| !history.has_ended(key)));
        let machines = open.iter().filter(|key| key.topic == Topic::Machine).cloned().collect();
        Causes { history, open, machines }
    }

    /// Returns whether a known cause explains the item, so that it would only add detail for the
    /// receiver. The cause is an open problem of the item's machine, an outage of its service, or a
    /// machine failure with which a shortage began.
    pub fn explain(&self, item: &Item) -> bool {
        let (keys, topic) = (keys(item), topic(item));
        // A lost address is the cause of its machine's problem, and has the remedy.
        let is_cause = kind(item) == Id::AddressLost;
        if is_cause || item.happened_at != 0 || matches!(topic, Topic::Machine | Topic::Outage) {
            return false;
        }
        let is_open = |key: &Key, topic: Topic| self.open.contains(&key.with(topic));
        let is_of_outage = |key: &Key| match kind(item) {
            Id::ServiceUpdate | Id::StickySlots | Id::ServiceReplicas | Id::SiteDown => {
                is_open(key, Topic::Outage)
            }
            Id::ServiceFailures => {
                is_open(key, Topic::Outage)
                    || self.history.had_outage(&key.with(Topic::Outage), FAILURES_TIMEOUT)
            }
            _ => false,
        };
        // A finding about the path between two nodes has both as its objects.
        let is_of_machine = if is_about_paths(item) {
            keys.iter().any(|key| is_open(key, Topic::Machine))
        } else {
            keys.iter().all(|key| is_open(key, Topic::Machine))
        };
        let is_shortage =
            !item.is_problem && (topic == Topic::Tasks || kind(item) == Id::QuorumMargin);
        is_of_machine
            || keys.iter().all(is_of_outage)
            || is_shortage && keys.iter().all(|key| self.began_with_machine(key))
    }

    /// Whether the receiver knows that tasks of this service keep failing.
    pub fn has_failing_tasks(&self, key: &Key) -> bool {
        self.open.contains(&key.with(Topic::Tasks))
    }

    fn began_with_machine(&self, key: &Key) -> bool {
        let present = |key: &Key| self.history.present_for(key, false);
        self.machines.iter().any(|machine| present(machine) < present(key) + CONSEQUENCE_TIMEOUT)
    }
}

fn is_about_paths(item: &Item) -> bool {
    matches!(
        kind(item),
        Id::OverlayMtu | Id::OverlayPeers | Id::OverlayTraffic | Id::GossipPort | Id::SwarmPort
    )
}

/// Returns whether the consequences of these new problems are still unknown: another finding has
/// only just appeared, tasks that they concern are expected to start, or a manager is unreachable.
pub fn are_unfolding<'i>(began: impl Iterator<Item = &'i Item>, history: &History) -> bool {
    let starting = Vec::from_iter(history.check.expected.iter().flat_map(|item| &item.object_ids));
    // A finding that only one check has seen is not in any message yet.
    let is_fresh = |item: &Item| {
        keys(item).iter().any(|key| history.present_for(key, item.is_problem).is_zero())
    };
    let has_fresh = history.check.items.iter().any(is_fresh);
    began.filter(|item| item.is_problem).any(|item| match topic(item) {
        _ if has_fresh => true,
        // A manager is silent some time before its node counts as down, and its tasks as lost.
        Topic::Machine => kind(item) == Id::ManagerUnreachable || !starting.is_empty(),
        _ => item.object_ids.iter().any(|id| starting.contains(&id)),
    })
}
