//! For how long each finding has been present or absent. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_diagnosis::Id;
use skep_objects::https::SITE_CONFIRMATION_DELAY;
use skep_proto::skep::NotificationItem as Item;
use skep_work::Activity;
use tokio::time::Instant;

use crate::{
    key::{Aspect, Key, Topic, aspects, keys, kind},
    past_outages::PastOutages,
};

/// How long a problem must last before it is reported. Together with the interval of checks, it is
/// reported within 30 s.
pub const PROBLEM_DELAY: Duration = Duration::from_secs(20);
/// A task of a crash loop that runs for two checks does not interrupt the outage.
const INTERRUPTION_TIMEOUT: Duration = Duration::from_secs(12);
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
/// How long failing requests must be absent after an outage to count as ended. When a service runs
/// again, the nodes need up to 35 s to report the requests that still fail.
const REQUESTS_END_DELAY: Duration = Duration::from_secs(60);

/// The result of one check of the swarm.
#[derive(Clone, Debug, Default)]
pub struct Check {
    /// The problems and warnings, the worst first.
    pub items: Vec<Item>,
    /// Findings that are normal during a deployment. They neither begin nor end, and a new
    /// problem of the same object waits for them.
    pub expected: Vec<Item>,
    /// The kinds that have too many findings to list. None of them ends.
    pub truncated_kinds: Vec<Id>,
    /// The IDs of the services that are down after a failure, and not because of a planned change.
    pub failed_services: BTreeSet<String>,
    /// The IDs of the services that have a running task.
    pub running_services: BTreeSet<String>,
    /// The IDs of the services whose tasks have only just started after a crash. Their outages
    /// have not ended.
    pub restarted_services: BTreeSet<String>,
}

/// Returns when a finding began that a check first found at `found_at`. A site's failure began
/// earlier, because nodes confirm it before they report it.
pub fn beginning(item: &Item, found_at: Instant) -> Instant {
    let delay = if kind(item) == Id::SiteDown { SITE_CONFIRMATION_DELAY } else { Duration::ZERO };
    found_at.checked_sub(delay).unwrap_or(found_at)
}

#[derive(Clone, Copy)]
struct Sighting {
    /// When the finding began, after it had last ended.
    began_at: Instant,
    at: Instant,
    returns: u32,
    /// Whether it has ended and begun again under this leader.
    has_returned: bool,
    /// The last check in which it had been present for long enough to be reported.
    confirmed_at: Option<Instant>,
}

pub struct History {
    pub check: Check,
    pub past_outages: PastOutages,
    /// The time of that check.
    now: Instant,
    started_at: Instant,
    /// The start of each aspect of the present findings.
    present_since: BTreeMap<Key, Instant>,
    last_seen: BTreeMap<Key, Sighting>,
}

impl History {
    pub fn new(now: Instant) -> History {
        History {
            check: Check::default(),
            past_outages: PastOutages::default(),
            now,
            started_at: now,
            present_since: BTreeMap::new(),
            last_seen: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, mut check: Check, now: Instant) {
        let interrupted = self.interrupted_outages(&check, now);
        let before = std::mem::take(&mut self.present_since);
        for key in check.items.iter().chain(&interrupted).flat_map(aspects) {
            let since = before.get(&key).copied().unwrap_or(now);
            self.present_since.insert(key, since);
        }
        for item in &check.items {
            for key in aspects(item) {
                let since = self.present_since.get(&key);
                let is_confirmed = since.is_some_and(|since| now - *since >= PROBLEM_DELAY);
                let (sighting, is_return) = self.see(key, beginning(item, now), now);
                sighting.returns += u32::from(is_return);
                sighting.confirmed_at = is_confirmed.then_some(now).or(sighting.confirmed_at);
            }
        }
        for key in check.expected.iter().flat_map(aspects) {
            self.see(key, now, now);
        }
        self.last_seen.retain(|_, sighting| now - sighting.at < MEMORY_TIMEOUT);
        self.past_outages.add(&check, self.now, now);
        check.items.extend(interrupted);
        (self.check, self.now) = (check, now);
    }

    /// Records that a check has found `key`. Returns its sighting, and whether the finding had
    /// ended before.
    fn see(&mut self, key: Key, began_at: Instant, now: Instant) -> (&mut Sighting, bool) {
        let first =
            Sighting { began_at, at: now, returns: 0, has_returned: false, confirmed_at: None };
        let sighting = self.last_seen.entry(key).or_insert(first);
        let is_return = self.now - sighting.at >= END_DELAY;
        if is_return {
            (sighting.began_at, sighting.has_returned) = (began_at, true);
        }
        sighting.at = now;
        (sighting, is_return)
    }

    /// Returns the outages of the last check that `check` lacks only because a task in a crash loop
    /// runs for a moment.
    fn interrupted_outages(&self, check: &Check, now: Instant) -> Vec<Item> {
        let problems = check.items.iter().filter(|item| item.is_problem);
        let present = BTreeSet::from_iter(problems.flat_map(keys));
        let is_interrupted = |key: &Key| {
            key.topic == Topic::Outage
                && !present.contains(key)
                && present.contains(&key.with(Topic::Tasks))
                && self.last_seen.get(key).is_some_and(|seen| now - seen.at <= INTERRUPTION_TIMEOUT)
        };
        let items = self.check.items.iter();
        items.filter(|item| keys(item).iter().all(is_interrupted)).cloned().collect()
    }

    /// Returns the time of the last check.
    pub fn checked_at(&self) -> Instant {
        self.now
    }

    /// Returns for how long every check has had this aspect, in a finding of at least this
    /// severity.
    pub fn present_for(&self, key: &Key, is_problem: bool) -> Duration {
        let time = |key: &Key| {
            self.present_since.get(key).map_or(Duration::ZERO, |since| self.now - *since)
        };
        if is_problem { time(key).min(time(&key.at(Aspect::IsProblem))) } else { time(key) }
    }

    /// Returns the worst finding of the last check that has this key.
    pub fn current(&self, key: &Key) -> Option<&Item> {
        self.check.items.iter().find(|item| keys(item).contains(key))
    }

    /// Returns the time since the finding began, including interruptions that are too short to end
    /// it.
    pub fn age(&self, key: &Key) -> Duration {
        self.last_seen.get(key).map_or(Duration::ZERO, |seen| self.now - seen.began_at)
    }

    /// Whether this leader has seen the finding end and begin again.
    pub fn has_returned(&self, key: &Key) -> bool {
        self.last_seen.get(key).is_some_and(|seen| seen.has_returned)
    }

    /// Returns whether the outage with this key was confirmed, as long enough to be reported, less
    /// than `within` ago.
    pub fn had_outage(&self, key: &Key, within: Duration) -> bool {
        let at = self.last_seen.get(key).and_then(|seen| seen.confirmed_at);
        at.is_some_and(|at| self.now - at < within)
    }

    /// Returns for how long the finding is known to be absent. Nothing is known of a machine that
    /// is down or has lost its address. The tasks and requests of a service do not work during its
    /// outage.
    pub fn absent_for(&self, key: &Key) -> Duration {
        let has_topic =
            |kind: &Id| Topic::of(kind, true) == key.topic || Topic::of(kind, false) == key.topic;
        if self.check.truncated_kinds.iter().any(has_topic) {
            return Duration::ZERO;
        }
        let cause = match key.topic {
            Topic::Outage if self.check.restarted_services.contains(&key.object_id) => {
                return Duration::ZERO;
            }
            Topic::Machine => Topic::Other(Id::AddressLost),
            Topic::Tasks | Topic::Requests => Topic::Outage,
            _ => Topic::Machine,
        };
        self.now - self.seen_at(key).max(self.seen_at(&key.with(cause)))
    }

    fn seen_at(&self, key: &Key) -> Instant {
        self.last_seen.get(key).map_or(self.started_at, |sighting| sighting.at)
    }

    pub fn has_ended(&self, key: &Key) -> bool {
        self.absent_for(key) >= self.end_delay(key)
    }

    /// Returns for how long the finding must be absent to count as ended.
    pub fn end_delay(&self, key: &Key) -> Duration {
        match self.last_seen.get(key) {
            Some(sighting) if sighting.returns >= FLAPPING_RETURNS_MIN => FLAPPING_END_DELAY,
            _ if key.topic == Topic::Other(Activity::Backup.id().into()) => BACKUP_END_DELAY,
            _ => self.confirmation_delay(key),
        }
    }

    /// Returns for how long it is unknown whether an absent finding is really gone.
    pub fn confirmation_delay(&self, key: &Key) -> Duration {
        let follows_outage = key.topic == Topic::Requests
            && self.seen_at(&key.with(Topic::Outage)) >= self.seen_at(key);
        if follows_outage { REQUESTS_END_DELAY } else { END_DELAY }
    }

    /// Returns whether any finding has appeared or disappeared within the last `END_DELAY`.
    pub fn is_changing(&self) -> bool {
        let is_recent = |at: Instant| self.now - at <= END_DELAY;
        self.present_since.values().any(|since| is_recent(*since))
            || self.last_seen.values().any(|seen| seen.at != self.now && is_recent(seen.at))
    }
}
