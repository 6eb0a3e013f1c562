//! Finds the findings that have begun or become worse since a receiver's last message. This module
//! does no I/O.

use std::{collections::BTreeMap, time::Duration};

use skep_diagnosis::Id;
use skep_proto::skep::{NotificationItem as Item, NotificationReceiver as Receiver};

use crate::{
    before,
    compose::{TEXT_BYTES_MAX, findings},
    history::History,
    key::{Aspect, Key, Topic, aspects, aspects_of, keys, kind, lasting_aspects, select},
    past_outages::{is_past_outage, is_same_outage},
    text::cut,
};

/// How long an outage must last before it is reported, if the service is known to fail from time to
/// time.
pub const REPEATED_OUTAGE_DELAY: Duration = Duration::from_secs(45);
/// Two leaders, or two checks, may differ by this much about the beginning of a finding.
const BEGINNING_SECONDS_MARGIN: i64 = 15;
/// The beginning of a time without a leader may be this much too early.
const GAP_SECONDS_MARGIN: i64 = 60;
/// The maximum number of reported items that a receiver remembers. With the limits of texts and
/// parts, this bounds the stored receiver to about 1 MiB.
const REPORTED_MAX: usize = 500;

/// An item, with only the objects for which it is new.
pub struct News {
    pub item: Item,
    /// The aspects that the receiver does not know.
    pub aspects: Vec<Key>,
}

/// A manager whose disk is full may run only for seconds at a time, on its reserve. An outage that
/// is over cannot flicker.
pub fn cannot_wait(item: &Item) -> bool {
    item.is_problem && kind(item) == Id::DiskSpace || is_past_outage(item)
}

/// Returns the findings that two consecutive checks have seen and that were not yet reported to the
/// receiver.
pub fn news(receiver: &Receiver, history: &History, now: i64) -> Vec<News> {
    let entries = |item: &Item| {
        let began_at = item.began_at;
        aspects(item).into_iter().map(move |key| (key, began_at))
    };
    let mut known = BTreeMap::from_iter(receiver.reported.iter().flat_map(entries));
    let wanted = history.check.items.iter().filter(|item| is_wanted(receiver, item, now));
    let news = wanted.filter_map(|item| {
        let is_unknown = |key: &Key| {
            known.get(key).is_none_or(|began_at| is_another_outage(history, key, *began_at, now))
        };
        let is_confirmed =
            |key: &Key| cannot_wait(item) || !history.present_for(key, item.is_problem).is_zero();
        let is_new = |key: &Key| is_past_outage(item) || is_unknown(key) && is_confirmed(key);
        let mut new = select(item, |key| aspects_of(item, key).iter().any(is_new))?;
        let aspects = Vec::from_iter(aspects(&new).into_iter().filter(is_new));
        if !is_past_outage(item) {
            let age = aspects.iter().map(|key| history.age(key)).max();
            new.began_at = before(now, age.unwrap_or_default());
        }
        for text in [&mut new.what, &mut new.advice, &mut new.subject, &mut new.impact] {
            *text = cut(text, TEXT_BYTES_MAX);
        }
        known.extend(entries(&new));
        Some(News { item: new, aspects })
    });
    news.take(REPORTED_MAX.saturating_sub(findings(receiver).count())).collect()
}

fn is_wanted(receiver: &Receiver, item: &Item, now: i64) -> bool {
    // A time in the future was written while the date was wrong, and says nothing.
    let created_at = if receiver.created_at > now { 0 } else { receiver.created_at };
    if is_past_outage(item) {
        let is_told = receiver.reported.iter().any(|told| is_same_outage(told, item));
        return !is_told && item.began_at + GAP_SECONDS_MARGIN >= created_at;
    }
    (item.is_problem || !receiver.problems_only)
        && (item.happened_at == 0 || item.happened_at >= created_at)
}

/// An outage that keeps returning does not end, but each long one is reported.
fn is_another_outage(history: &History, key: &Key, reported_began_at: i64, now: i64) -> bool {
    key.topic == Topic::Outage
        && key.aspect == Aspect::Exists
        && history.present_for(key, true) >= REPEATED_OUTAGE_DELAY
        && has_begun_again(history, key, reported_began_at, now)
}

/// Whether the finding has ended and returned since the beginning that was reported.
pub fn has_begun_again(history: &History, key: &Key, reported_began_at: i64, now: i64) -> bool {
    let began_at = before(now, history.age(key));
    history.has_returned(key)
        && (began_at > reported_began_at + BEGINNING_SECONDS_MARGIN || reported_began_at > now)
}

/// Whether `new` says all that `old` has said about the object of `key`.
pub fn replaces(new: &Item, old: &Item, key: &Key) -> bool {
    keys(new).contains(key) && aspects_of(new, key).is_superset(&lasting_aspects(old, key))
}
