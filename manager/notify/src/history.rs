//! For how long each finding has been present or absent. Pure.

use std::{collections::BTreeMap, time::Duration};

use skep_proto::skep::NotificationItem as Item;
use tokio::time::Instant;

/// A finding has ended when it has been absent for this long.
pub const END_DELAY: Duration = Duration::from_secs(30);
/// The delay for a finding that keeps returning.
const FLAPPING_END_DELAY: Duration = Duration::from_secs(15 * 60);
/// A finding keeps returning from this many returns on …
const FLAPPING_RETURNS_MIN: u32 = 2;
/// … unless it stays away for this long.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// A daemon that has restarted needs three attempts, a minute apart, to report a failing backup.
const BACKUP_END_DELAY: Duration = Duration::from_secs(5 * 60);

/// The result of one check of the swarm.
#[derive(Clone, Debug, Default)]
pub struct Check {
    /// The problems and warnings, the worst first.
    pub items: Vec<Item>,
    /// Findings that are normal during a deployment. They neither begin nor end.
    pub expected: Vec<Item>,
    /// The kinds that have too many findings to list. None of them ends.
    pub truncated_kinds: Vec<String>,
}

/// What identifies a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    topic: String,
    object_id: String,
}

impl Key {
    pub fn new(kind: &str, object_id: &str) -> Key {
        // These kinds are stages of one incident.
        let topic = match kind {
            "service-failures" | "sticky-slots" => "service-replicas",
            "nodes-held" | "engine-stopped" | "manager-unreachable" | "daemon-down" => "node-down",
            other => other,
        };
        Key { topic: topic.to_owned(), object_id: object_id.to_owned() }
    }
}

/// One key for each object of the item.
pub fn keys(item: &Item) -> Vec<Key> {
    if item.object_ids.is_empty() {
        return vec![Key::new(&item.kind, "")];
    }
    item.object_ids.iter().map(|id| Key::new(&item.kind, id)).collect()
}

#[derive(Clone, Copy)]
struct Sighting {
    at: Instant,
    returns: u32,
}

pub struct History {
    pub check: Check,
    /// The time of that check.
    now: Instant,
    started_at: Instant,
    /// The start of each present finding. That of a problem is also kept on its own, with `true`.
    present_since: BTreeMap<(Key, bool), Instant>,
    last_seen: BTreeMap<Key, Sighting>,
}

impl History {
    pub fn new(now: Instant) -> History {
        History {
            check: Check::default(),
            now,
            started_at: now,
            present_since: BTreeMap::new(),
            last_seen: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, check: Check, now: Instant) {
        let before = std::mem::take(&mut self.present_since);
        for item in &check.items {
            for key in keys(item) {
                let sighting =
                    self.last_seen.entry(key.clone()).or_insert(Sighting { at: now, returns: 0 });
                sighting.returns += u32::from(self.now - sighting.at >= END_DELAY);
                sighting.at = now;
                for entry in [(key.clone(), false), (key, item.is_problem)] {
                    let since = before.get(&entry).copied().unwrap_or(now);
                    self.present_since.insert(entry, since);
                }
            }
        }
        for key in check.expected.iter().flat_map(keys) {
            self.last_seen.entry(key).or_insert(Sighting { at: now, returns: 0 }).at = now;
        }
        self.last_seen.retain(|_, sighting| now - sighting.at < MEMORY_TIMEOUT);
        (self.check, self.now) = (check, now);
    }

    /// For how long every check has had the finding, with at least this severity.
    pub fn present_for(&self, key: Key, is_problem: bool) -> Duration {
        self.present_since.get(&(key, is_problem)).map_or(Duration::ZERO, |since| self.now - *since)
    }

    /// For how long the finding is known to be absent. Nothing is known of a machine that is down.
    pub fn absent_for(&self, key: &Key) -> Duration {
        if self.check.truncated_kinds.iter().any(|kind| Key::new(kind, &key.object_id) == *key) {
            return Duration::ZERO;
        }
        let seen_at = |key| self.last_seen.get(key).map_or(self.started_at, |sighting| sighting.at);
        let machine = Key::new("node-down", &key.object_id);
        self.now - seen_at(key).max(seen_at(&machine))
    }

    /// For how long the finding must be absent to count as ended.
    pub fn end_delay(&self, key: &Key) -> Duration {
        match self.last_seen.get(key) {
            Some(sighting) if sighting.returns >= FLAPPING_RETURNS_MIN => FLAPPING_END_DELAY,
            _ if key.topic == "backup" => BACKUP_END_DELAY,
            _ => END_DELAY,
        }
    }

    /// Whether a finding has just appeared or disappeared.
    pub fn is_changing(&self) -> bool {
        let is_recent = |at: Instant| self.now - at <= END_DELAY;
        self.present_since.values().any(|since| is_recent(*since))
            || self.last_seen.values().any(|seen| seen.at != self.now && is_recent(seen.at))
    }
}
