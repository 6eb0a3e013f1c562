//! Decides when a receiver gets a message, and what is in it. Pure.
//!
//! A change is due after a delay, which hides a flicker. Its message also has changes that are
//! not due yet but confirmed, which groups a storm.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_diagnosis::finding::shortened;
use skep_proto::skep::{Notification, NotificationItem as Item, NotificationReceiver as Receiver};

use crate::history::{END_DELAY, History, Key, keys};

/// With the interval of checks, a problem is reported within 30 s.
const PROBLEM_DELAY: Duration = Duration::from_secs(20);
/// For the beginning and the end of a warning.
const WARNING_DELAY: Duration = Duration::from_secs(5 * 60);
/// An end waits for at most this long for findings that have disappeared after it.
const GROUPING_TIMEOUT: Duration = Duration::from_secs(60);
/// The items that a message lists as begun, and as ended.
const LISTED_MAX: usize = 20;
/// These bound the stored receiver to about 1 MiB.
const REPORTED_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 400;

/// A message, and what the receiver knows after it.
pub struct Composed {
    pub message: Notification,
    pub reported: Vec<Item>,
}

/// The next message, if one is due. `name_of` gives the name of an object.
pub fn compose(
    receiver: &Receiver,
    history: &History,
    name_of: impl Fn(&str) -> String,
) -> Option<Composed> {
    let mut began = news(receiver, history);
    let is_due = |item: &Item| {
        let delay = if item.is_problem { PROBLEM_DELAY } else { WARNING_DELAY };
        keys(item).into_iter().any(|key| history.present_for(key, item.is_problem) >= delay)
    };
    // Warnings come early only with a new problem, of which they may be a consequence.
    if !began.iter().any(|item| item.is_problem) {
        began.retain(is_due);
    }
    if !began.iter().any(is_due) && !is_end_due(receiver, history) {
        return None;
    }
    let has_ended = |key: &Key| history.absent_for(key) >= history.end_delay(key);
    let ended = Vec::from_iter(findings(receiver).filter_map(|item| {
        let mut ended = part(item, has_ended)?;
        if ended.object_ids != item.object_ids {
            let names = Vec::from_iter(ended.object_ids.iter().map(|id| name_of(id)));
            ended.what = cut(&format!("only for {}: {}", shortened(&names), item.what));
        }
        Some(ended)
    }));
    let escalated = BTreeSet::from_iter(began.iter().flat_map(keys));
    let kept = receiver
        .reported
        .iter()
        .filter_map(|item| part(item, |key| !has_ended(key) && !escalated.contains(key)));
    let added = began.iter().map(|item| Item { advice: String::new(), ..item.clone() });
    let message = Notification {
        created_at: 0,
        began_count: began.len() as u32,
        ended_count: ended.len() as u32,
        began: listed(&began),
        ended: listed(&ended),
    };
    Some(Composed { message, reported: kept.chain(added).collect() })
}

/// What two checks in a row have found, and the receiver does not know, or only as a warning.
fn news(receiver: &Receiver, history: &History) -> Vec<Item> {
    let severities =
        |item: &Item| Vec::from_iter(keys(item).into_iter().map(|key| (key, item.is_problem)));
    let mut known = BTreeMap::from_iter(receiver.reported.iter().flat_map(severities));
    let is_wanted = |item: &&Item| {
        (item.is_problem || !receiver.problems_only)
            && (item.happened_at == 0 || item.happened_at >= receiver.created_at)
    };
    let news = history.check.items.iter().filter(is_wanted).filter_map(|item| {
        let is_new = |key: &Key| {
            known.get(key).is_none_or(|was_problem| item.is_problem && !was_problem)
                && !history.present_for(key.clone(), item.is_problem).is_zero()
        };
        let new = part(item, is_new)?;
        known.extend(severities(&new));
        Some(Item { what: cut(&new.what), advice: cut(&new.advice), ..new })
    });
    news.take(REPORTED_MAX.saturating_sub(findings(receiver).count())).collect()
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
        part.object_ids.retain(|id| is_selected(&Key::new(&item.kind, id)));
        part
    })
}

fn listed(items: &[Item]) -> Vec<Item> {
    let mut listed = items[..items.len().min(LISTED_MAX)].to_vec();
    listed.iter_mut().for_each(|item| item.object_ids.truncate(LISTED_MAX));
    listed
}

fn cut(text: &str) -> String {
    match text.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
