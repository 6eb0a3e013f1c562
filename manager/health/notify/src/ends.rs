//! Finds the findings that have ended or become milder since a receiver's last message. This module
//! does no I/O.

use std::time::Duration;

use skep_diagnosis::{Id, finding::shortened};
use skep_proto::skep::{NotificationItem as Item, NotificationReceiver as Receiver};

use crate::{
    before,
    compose::{TEXT_BYTES_MAX, WARNING_DELAY, findings, narrowed},
    history::{END_DELAY, History},
    key::{Aspect, Key, keys, kind, lasting_aspects},
    news::has_begun_again,
    text::cut,
};

/// An end waits for at most this long for findings that have disappeared after it.
const GROUPING_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether a finding that the receiver knows has been absent long enough to report its end.
/// While another finding is also ending, the message waits up to `GROUPING_TIMEOUT` longer.
pub fn is_due(receiver: &Receiver, history: &History) -> bool {
    let (mut overdue, mut is_another_ending) = (None, false);
    for item in findings(receiver) {
        let delay_min = if item.is_problem { END_DELAY } else { WARNING_DELAY };
        for key in keys(item) {
            let absent = history.absent_for(&key);
            is_another_ending |= !absent.is_zero() && absent < history.confirmation_delay(&key);
            let is_present = absent.is_zero() && history.current(&key).is_some();
            for key in if is_present { lasting_aspects(item, &key) } else { [key].into() } {
                let delay = history.end_delay(&key).max(delay_min);
                overdue = overdue.max(history.absent_for(&key).checked_sub(delay));
            }
        }
    }
    overdue.is_some_and(|overdue| !is_another_ending || overdue >= GROUPING_TIMEOUT)
}

/// The reported findings, divided by what the last check says about them.
#[derive(Default)]
pub struct Ends {
    /// The findings that have ended or become milder.
    pub ended: Vec<Item>,
    pub unchanged: Vec<Item>,
    /// The remaining parts of the findings that have become milder.
    pub remainders: Vec<Item>,
}

pub fn ends(open: &[Item], history: &History, now: i64, name_of: &dyn Fn(&str) -> String) -> Ends {
    let mut ends = Ends::default();
    for item in open {
        if let Some(mut ended) = narrowed(item, |key| history.has_ended(key), name_of) {
            if ended.object_ids != item.object_ids {
                let what = format!("only for {}: {}", ended.subject, item.what);
                ended.what = cut(&what, TEXT_BYTES_MAX);
            }
            let ended_keys = keys(&ended);
            ends.ended.push(with_end(ended, &ended_keys, history, now));
        }
        let mut milder = Vec::new();
        for key in keys(item).into_iter().filter(|key| !history.has_ended(key)) {
            if let Some((improvement, remainder)) = improvement(item, &key, history, now, name_of) {
                ends.ended.push(improvement);
                ends.remainders.push(remainder);
                milder.push(key);
            }
        }
        let is_unchanged = |key: &Key| !history.has_ended(key) && !milder.contains(key);
        ends.unchanged.extend(narrowed(item, is_unchanged, name_of));
    }
    ends
}

/// Splits a finding that has become milder into the part that has ended and the part that remains.
fn improvement(
    item: &Item,
    key: &Key,
    history: &History,
    now: i64,
    name_of: &dyn Fn(&str) -> String,
) -> Option<(Item, Item)> {
    let gone =
        Vec::from_iter(lasting_aspects(item, key).into_iter().filter(|at| history.has_ended(at)));
    if gone.is_empty() {
        return None;
    }
    let only_object = |whole: &Item| narrowed(whole, |other| other == key, name_of);
    let (mut told, current) = (only_object(item)?, only_object(history.current(key)?)?);
    let is_gone = |aspect: Aspect| gone.contains(&key.at(aspect));
    let (gone_parts, parts): (Vec<_>, Vec<_>) =
        told.parts.into_iter().partition(|part| is_gone(Aspect::Part(part.name.clone())));
    let is_same_state = gone_parts.len() == gone.len();
    let remainder = Item {
        is_problem: told.is_problem && current.is_problem,
        level: (1..=told.level).take_while(|level| !is_gone(Aspect::Level(*level))).count() as u32,
        parts,
        what: cut(&current.what, TEXT_BYTES_MAX),
        // The time at which the milder state began is not stored.
        began_at: if is_same_state { told.began_at } else { 0 },
        ..current
    };
    if !gone_parts.is_empty() {
        let names = Vec::from_iter(gone_parts.iter().map(|part| &part.name));
        told.subject = cut(&shortened(&names), TEXT_BYTES_MAX);
    }
    let improvement = Item {
        is_improvement: true,
        // A service whose tasks run again is still down if its site fails.
        is_down: told.is_down && !remainder.is_down,
        remains: remainder.what.clone(),
        began_at: if gone_parts.is_empty() { told.began_at } else { 0 },
        parts: gone_parts,
        ..told
    };
    Some((with_end(improvement, &gone, history, now), remainder))
}

fn with_end(mut item: Item, ended: &[Key], history: &History, now: i64) -> Item {
    let absent = ended.iter().map(|key| history.absent_for(key)).min();
    item.ended_at = before(now, absent.unwrap_or_default());
    // The time since the first of several outages is the duration of none of them.
    if item.is_down && ended.iter().any(|key| has_begun_again(history, key, item.began_at, now)) {
        item.began_at = 0;
    }
    if item.is_down && item.remains.is_empty() {
        item.remains = other_problem(&item, history).unwrap_or_default();
    }
    item
}

/// Describes a remaining problem of an object that is no longer down, if it has one.
fn other_problem(ended: &Item, history: &History) -> Option<String> {
    // Failed tasks are counted for five minutes, so that finding says nothing about the present.
    let is_current = |item: &&Item| item.happened_at == 0 && kind(item) != Id::ServiceFailures;
    let mut problems = history.check.items.iter().filter(|item| item.is_problem).filter(is_current);
    let other =
        problems.find(|item| item.object_ids.iter().any(|id| ended.object_ids.contains(id)));
    other.map(|item| cut(&item.what, TEXT_BYTES_MAX))
}
