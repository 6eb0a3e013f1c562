//! Outages that have ended before a message was due. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use skep_proto::skep::NotificationItem as Item;
use tokio::time::Instant;

use crate::{
    before,
    history::{Check, END_DELAY, beginning},
    key::{Key, Topic, keys, topic},
    reporting::CHECK_INTERVAL,
};

/// The kind of an item about a time in which the whole swarm was down.
pub const SWARM_WAS_DOWN: &str = "swarm-was-down";
/// The kind of an item about a time in which some services were down.
pub const SERVICE_WAS_DOWN: &str = "service-was-down";
/// A shorter outage is the ordinary restart of a task.
pub const PAST_OUTAGE_MIN: Duration = Duration::from_secs(30);
/// The outages that are remembered for a receiver whose outbox is full.
const ENDED_MAX: usize = 200;
/// Services start for at most this long after the managers are back, or are reported as down.
const START_SECONDS_MAX: i64 = 60;

struct Outage {
    key: Key,
    subject: String,
    began_at: Instant,
    /// The last check in which the service was down.
    seen_at: Instant,
    /// How long the service was down in total, not counting the moments in which a task ran.
    downtime: Duration,
    has_failed: bool,
}

/// The outages that this leader has seen.
#[derive(Default)]
pub struct PastOutages {
    open: BTreeMap<Key, Outage>,
    /// Each with the check that has confirmed its end, the oldest first.
    ended: VecDeque<(Instant, Outage)>,
}

impl PastOutages {
    pub fn add(&mut self, check: &Check, previous_at: Instant, now: Instant) {
        // After a pause of the checks, nothing is known about the time in between.
        let found_at = now - (now - previous_at).min(CHECK_INTERVAL);
        let all = check.items.iter().chain(&check.expected);
        for item in all.filter(|item| topic(item) == Topic::Outage) {
            let began_at = beginning(item, found_at);
            for key in keys(item) {
                let has_failed = check.failed_services.contains(&key.object_id);
                let outage = self.open.entry(key).or_insert_with_key(|key| Outage {
                    key: key.clone(),
                    subject: item.subject.clone(),
                    began_at,
                    seen_at: found_at,
                    downtime: found_at - began_at,
                    has_failed,
                });
                outage.downtime += now - outage.seen_at.max(previous_at);
                outage.seen_at = now;
                outage.has_failed |= has_failed;
            }
        }
        for (key, outage) in std::mem::take(&mut self.open) {
            // A service that was removed or scaled to 0 has not come back.
            let is_back = check.running_services.contains(&key.object_id);
            let may_crash = check.restarted_services.contains(&key.object_id);
            if now - outage.seen_at < END_DELAY || may_crash {
                self.open.insert(key, outage);
            } else if is_back && outage.has_failed && outage.downtime >= PAST_OUTAGE_MIN {
                self.ended.push_back((now, outage));
            }
        }
        self.ended.drain(..self.ended.len().saturating_sub(ENDED_MAX));
    }

    /// Returns the outages that were confirmed after `considered_at`, and that a receiver with
    /// these `reported` items does not know of. `now` is the time of `checked_at` in Unix seconds.
    pub fn untold(
        &self,
        reported: &[Item],
        considered_at: Instant,
        checked_at: Instant,
        now: i64,
    ) -> Vec<Item> {
        let open = reported.iter().filter(|item| item.is_problem).flat_map(keys);
        let open = BTreeSet::from_iter(open);
        let is_open = |key: &Key| open.contains(key) || open.contains(&key.with(Topic::Tasks));
        let recent = self.ended.iter().filter(|(confirmed_at, _)| *confirmed_at > considered_at);
        let items = recent.filter(|(_, outage)| !is_open(&outage.key)).map(|(_, outage)| {
            let ended_at = before(now, checked_at - outage.seen_at);
            Item {
                kind: SERVICE_WAS_DOWN.to_owned(),
                object_ids: vec![outage.key.object_id.clone()],
                is_problem: true,
                subject: outage.subject.clone(),
                happened_at: ended_at,
                began_at: before(now, checked_at - outage.began_at),
                ended_at,
                ..Default::default()
            }
        });
        let is_told = |item: &Item| reported.iter().any(|told| includes_start(told, item));
        items.filter(|item| !is_told(item)).map(described).collect()
    }
}

/// Whether the item is about an outage that is over.
pub fn is_past_outage(item: &Item) -> bool {
    [SWARM_WAS_DOWN, SERVICE_WAS_DOWN].contains(&item.kind.as_str())
}

/// Whether both are about the same time without a leader. Leaders differ by seconds about it.
pub fn is_same_outage(one: &Item, other: &Item) -> bool {
    is_past_outage(one)
        && is_past_outage(other)
        && one.began_at <= other.ended_at
        && other.began_at <= one.ended_at
}

/// Whether `outage` is only the start of a service after the time without a leader in `told`.
fn includes_start(told: &Item, outage: &Item) -> bool {
    is_past_outage(told)
        && outage.object_ids.iter().all(|id| told.object_ids.contains(id))
        && (told.began_at..told.ended_at + START_SECONDS_MAX).contains(&outage.began_at)
}

fn described(item: Item) -> Item {
    let period = crate::text::period(item.began_at, item.ended_at);
    Item {
        what: format!("service {} was down {period}, and runs again", item.subject),
        advice: format!("For the cause: skep service ps {}", item.subject),
        ..item
    }
}
