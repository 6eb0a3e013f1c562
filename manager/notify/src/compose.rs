//! Decides when a receiver gets a message, and what is in it. Pure.
//!
//! A change is due after a delay, which hides a flicker. Its message also has changes that are
//! not due yet but confirmed, which groups a storm. `causes` relates findings to each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_diagnosis::finding::shortened;
use skep_proto::skep::{Notification, NotificationItem as Item, NotificationReceiver as Receiver};

use crate::{
    causes::{Causes, HOLD_TIMEOUT, are_unfolding},
    history::{END_DELAY, History, PROBLEM_DELAY},
    key::{Key, Topic, keys, topic},
    text::cut,
};

/// For the outage of a service that is known to fail from time to time.
const REPEATED_OUTAGE_DELAY: Duration = Duration::from_secs(45);
/// Two leaders, or two checks, may differ by this much about the beginning of a finding.
const BEGINNING_SECONDS_MARGIN: i64 = 15;
/// For the beginning and the end of a warning.
const WARNING_DELAY: Duration = Duration::from_secs(5 * 60);
/// An end waits for at most this long for findings that have disappeared after it.
const GROUPING_TIMEOUT: Duration = Duration::from_secs(60);
/// The items that a message lists as begun, and as ended.
const LISTED_MAX: usize = 20;
/// The further items that it only names.
const UNLISTED_MAX: usize = 100;
/// These bound the stored receiver to about 1 MiB.
const REPORTED_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 400;

/// A message, and what the receiver knows after it.
pub struct Composed {
    pub message: Notification,
    pub reported: Vec<Item>,
}

/// The next message, if one is due. `now` is in Unix seconds, and `name_of` gives the name of an
/// object.
pub fn compose(
    receiver: &Receiver,
    history: &History,
    now: i64,
    name_of: impl Fn(&str) -> String,
) -> Option<Composed> {
    let (mut began, causes) =
        (news(receiver, history, now), Causes::new(&receiver.reported, history));
    let is_held = are_unfolding(&began, history);
    let delay = |item: &Item, key: &Key| match key.topic {
        _ if !item.is_problem => WARNING_DELAY,
        _ if cannot_wait(item) => Duration::ZERO,
        _ if is_held => HOLD_TIMEOUT,
        Topic::Outage if causes.has_failing_tasks(key) => REPEATED_OUTAGE_DELAY,
        _ => PROBLEM_DELAY,
    };
    let is_due = |item: &Item| {
        let is_old =
            |key: &Key| history.present_for(key.clone(), item.is_problem) >= delay(item, key);
        keys(item).iter().any(is_old) && !causes.explain(item)
    };
    // The others come early only with a new problem, of which they may be a consequence.
    if !began.iter().any(|item| item.is_problem && is_due(item)) {
        began.retain(is_due);
    }
    if began.is_empty() && !is_end_due(receiver, history) {
        return None;
    }
    let mut ended = Vec::from_iter(findings(receiver).filter_map(|item| {
        let mut ended = part(item, |key| history.has_ended(key))?;
        if ended.object_ids != item.object_ids {
            let names = Vec::from_iter(ended.object_ids.iter().map(|id| name_of(id)));
            ended.subject = cut(&shortened(&names), TEXT_BYTES_MAX);
            ended.what = cut(&format!("only for {}: {}", ended.subject, item.what), TEXT_BYTES_MAX);
        }
        let absent = keys(&ended).iter().map(|key| history.absent_for(key)).min();
        ended.ended_at = before(now, absent.unwrap_or_default());
        Some(ended)
    }));
    for item in began.iter_mut().filter(|item| item.happened_at == 0) {
        let is_whole =
            |found: &Item| found.kind == item.kind && found.object_ids == item.object_ids;
        if !history.check.items.iter().any(is_whole) {
            let names = Vec::from_iter(item.object_ids.iter().map(|id| name_of(id)));
            item.subject = cut(&shortened(&names), TEXT_BYTES_MAX);
        }
    }
    began.sort_by_key(rank);
    ended.sort_by_key(rank);
    let escalated = BTreeSet::from_iter(began.iter().flat_map(keys));
    let kept = receiver
        .reported
        .iter()
        .filter_map(|item| part(item, |key| !history.has_ended(key) && !escalated.contains(key)));
    let added = began.iter().map(|item| Item { advice: String::new(), ..item.clone() });
    let unlisted = began.iter().skip(LISTED_MAX).take(UNLISTED_MAX);
    let message = Notification {
        created_at: now,
        began_count: began.len() as u32,
        ended_count: ended.len() as u32,
        began: listed(&began),
        ended: listed(&ended),
        unlisted_subjects: unlisted.map(|item| item.subject.clone()).collect(),
    };
    Some(Composed { message, reported: kept.chain(added).collect() })
}

/// The worst comes first, and a machine before the services that it takes with it.
pub fn rank(item: &Item) -> (bool, bool, bool) {
    (!item.is_problem, !item.is_down, topic(item) != Topic::Machine)
}

/// A manager whose disk is full may run only for seconds at a time, on its reserve.
fn cannot_wait(item: &Item) -> bool {
    item.is_problem && item.kind == "disk-space"
}

/// What two checks in a row have found, and the receiver does not know, or only as a warning.
fn news(receiver: &Receiver, history: &History, now: i64) -> Vec<Item> {
    let entries = |item: &Item| {
        Vec::from_iter(keys(item).into_iter().map(|key| (key, (item.is_problem, item.began_at))))
    };
    let mut known = BTreeMap::from_iter(receiver.reported.iter().flat_map(entries));
    let is_wanted = |item: &&Item| {
        (item.is_problem || !receiver.problems_only)
            && (item.happened_at == 0 || item.happened_at >= receiver.created_at)
    };
    // An outage that keeps returning does not end, but each long one is reported.
    let is_another_outage = |key: &Key, reported_began_at: i64| {
        key.topic == Topic::Outage
            && history.has_returned(key)
            && history.present_for(key.clone(), true) >= REPEATED_OUTAGE_DELAY
            && before(now, history.age(key)) > reported_began_at + BEGINNING_SECONDS_MARGIN
    };
    let news = history.check.items.iter().filter(is_wanted).filter_map(|item| {
        let is_new = |key: &Key| {
            known.get(key).is_none_or(|&(was_problem, began_at)| {
                item.is_problem && !was_problem || is_another_outage(key, began_at)
            }) && (cannot_wait(item)
                || !history.present_for(key.clone(), item.is_problem).is_zero())
        };
        let mut new = part(item, is_new)?;
        let age = keys(&new).iter().map(|key| history.age(key)).max();
        new.began_at = before(now, age.unwrap_or_default());
        for text in [&mut new.what, &mut new.advice, &mut new.subject] {
            *text = cut(text, TEXT_BYTES_MAX);
        }
        known.extend(entries(&new));
        Some(new)
    });
    news.take(REPORTED_MAX.saturating_sub(findings(receiver).count())).collect()
}

fn before(now: i64, time: Duration) -> i64 {
    now.saturating_sub(time.as_secs().cast_signed())
}

fn is_end_due(receiver: &Receiver, history: &History) -> bool {
    let (mut overdue, mut is_another_ending) = (None, false);
    for item in findings(receiver) {
        let delay_min = if item.is_problem { END_DELAY } else { WARNING_DELAY };
        for key in keys(item) {
            let absent = history.absent_for(&key);
            overdue = overdue.max(absent.checked_sub(history.end_delay(&key).max(delay_min)));
            is_another_ending |= !absent.is_zero() && absent < END_DELAY;
        }
    }
    overdue.is_some_and(|overdue| !is_another_ending || overdue >= GROUPING_TIMEOUT)
}

/// The reported items that can end.
fn findings(receiver: &Receiver) -> impl Iterator<Item = &Item> {
    receiver.reported.iter().filter(|item| item.happened_at == 0)
}

/// The item with only the selected objects; `None` if there is none.
fn part(item: &Item, is_selected: impl Fn(&Key) -> bool) -> Option<Item> {
    keys(item).iter().any(&is_selected).then(|| {
        let mut part = item.clone();
        part.object_ids.retain(|id| is_selected(&Key::new(item, id)));
        part
    })
}

fn listed(items: &[Item]) -> Vec<Item> {
    let mut listed = items[..items.len().min(LISTED_MAX)].to_vec();
    listed.iter_mut().for_each(|item| item.object_ids.truncate(LISTED_MAX));
    listed
}
