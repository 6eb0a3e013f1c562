//! Decides when a receiver gets a message, and what is in it. Pure.
//!
//! A change is due after a delay, which hides a flicker. Its message also has changes that are
//! not due yet but confirmed, which groups a storm. `causes` relates findings to each other.

use std::{cmp::Reverse, time::Duration};

use skep_diagnosis::finding::shortened;
use skep_proto::skep::{Notification, NotificationItem as Item, NotificationReceiver as Receiver};
use tokio::time::Instant;

use crate::{
    causes::{Causes, HOLD_TIMEOUT, are_unfolding},
    ends::{self, Ends},
    history::{History, PROBLEM_DELAY},
    key::{IMAGE_UPDATED, Key, Topic, aspects_of, keys, select, topic},
    news::{News, REPEATED_OUTAGE_DELAY, cannot_wait, news, replaces},
    text::cut,
};

/// How long the beginning or the end of a warning waits before it is reported.
pub const WARNING_DELAY: Duration = Duration::from_secs(5 * 60);
pub const TEXT_BYTES_MAX: usize = 400;
/// The items that a message lists as begun, and as ended.
const LISTED_MAX: usize = 20;
/// The further items that it only names.
const UNLISTED_MAX: usize = 100;
/// A failure stays in the checks for a day. It is remembered for longer, also if a check lacks it.
const FAILURE_MEMORY_SECONDS: u64 = 25 * 60 * 60;
/// The failures that are remembered: more than one check can have.
const FAILURES_MAX: usize = 100;

/// A message, and what the receiver knows after it.
pub struct Composed {
    pub message: Notification,
    pub reported: Vec<Item>,
}

/// Composes the next message, if one is due. `composed_at` is the time of the check that led to the
/// receiver's last message, `now` is in Unix seconds, and `name_of` gives the name of an object.
pub fn compose(
    receiver: &Receiver,
    history: &History,
    composed_at: Instant,
    now: i64,
    name_of: impl Fn(&str) -> String,
) -> Option<Composed> {
    let mut began = due_news(receiver, history, now);
    let told = [&receiver.reported[..], &began[..]].concat();
    let past = history.past_outages.untold(&told, composed_at, history.checked_at(), now);
    if began.is_empty() && past.is_empty() && !ends::is_due(receiver, history) {
        return None;
    }

    for item in began.iter_mut().filter(|item| item.happened_at == 0) {
        let is_whole =
            |found: &Item| found.kind == item.kind && found.object_ids == item.object_ids;
        if !history.check.items.iter().any(is_whole) {
            item.subject = subject_of(item, &name_of);
        }
        item.began_at = beginning(item, receiver);
    }

    let not_replaced = |old: &Item| {
        narrowed(old, |key| !began.iter().any(|new| replaces(new, old, key)), &name_of)
    };
    let open = Vec::from_iter(findings(receiver).filter_map(not_replaced));
    let Ends { mut ended, unchanged: mut reported, remainders } =
        ends::ends(&open, history, now, &name_of);

    // Build the list of findings that the receiver knows after this message.
    reported.extend(remembered_failures(receiver, history, now));
    reported.extend(began.iter().cloned());
    for remainder in remainders {
        let is_covered = |key: &Key| reported.iter().any(|kept| replaces(kept, &remainder, key));
        reported.extend(select(&remainder, |key| !is_covered(key)));
    }
    for item in &mut reported {
        for text in [&mut item.advice, &mut item.impact, &mut item.failed_task_id] {
            text.clear();
        }
    }

    began.extend(past);
    began.sort_by_key(rank);
    ended.sort_by_key(rank);

    let unlisted = began.iter().skip(LISTED_MAX).take(UNLISTED_MAX);
    let message = Notification {
        created_at: now,
        began_count: began.len() as u32,
        ended_count: ended.iter().filter(|item| !item.is_improvement).count() as u32,
        began: listed(&began),
        ended: listed(&ended),
        unlisted_subjects: unlisted.map(|item| item.subject.clone()).collect(),
        deferred_to: Vec::new(),
    };
    Some(Composed { message, reported })
}

/// Returns the sort key of an item. The worst comes first, and a machine before the services that
/// fail with it. Problems that are over come after the present ones.
pub fn rank(item: &Item) -> (bool, bool, bool, bool) {
    let is_over = item.happened_at != 0 && item.ended_at != 0;
    (!item.is_problem, is_over, !item.is_down, topic(item) != Topic::Machine)
}

/// Returns the items reported to a receiver that can end, as opposed to past events.
pub fn findings(receiver: &Receiver) -> impl Iterator<Item = &Item> {
    receiver.reported.iter().filter(|item| item.happened_at == 0)
}

/// Narrows the item to the selected objects, with their names as its subject.
pub fn narrowed(
    item: &Item,
    is_selected: impl Fn(&Key) -> bool,
    name_of: &dyn Fn(&str) -> String,
) -> Option<Item> {
    let mut narrowed = select(item, is_selected)?;
    if narrowed.object_ids != item.object_ids {
        narrowed.subject = subject_of(&narrowed, name_of);
    }
    Some(narrowed)
}

fn subject_of(item: &Item, name_of: &dyn Fn(&str) -> String) -> String {
    let names = Vec::from_iter(item.object_ids.iter().map(|id| name_of(id)));
    cut(&shortened(&names), TEXT_BYTES_MAX)
}

/// Returns the new items that a message would have now, or none if none of them is due.
fn due_news(receiver: &Receiver, history: &History, now: i64) -> Vec<Item> {
    let mut all = news(receiver, history, now);
    let causes = Causes::new(&receiver.reported, history);
    let is_held = are_unfolding(all.iter().map(|news| &news.item), history);
    let delay = |item: &Item, key: &Key| match key.topic {
        _ if item.kind == IMAGE_UPDATED => Duration::ZERO,
        _ if !item.is_problem => WARNING_DELAY,
        _ if cannot_wait(item) => Duration::ZERO,
        _ if is_held => HOLD_TIMEOUT,
        Topic::Outage if causes.has_failing_tasks(key) => REPEATED_OUTAGE_DELAY,
        _ => PROBLEM_DELAY,
    };
    let is_due = |News { item, aspects }: &News| {
        let is_old = |key: &Key| history.present_for(key, item.is_problem) >= delay(item, key);
        aspects.iter().any(is_old) && !causes.explain(item)
    };
    // The others come early only with a new problem, of which they may be a consequence.
    let is_cause = |news: &News| news.item.is_problem && news.item.ended_at == 0 && is_due(news);
    if !all.iter().any(is_cause) {
        all.retain(is_due);
    }
    all.into_iter().map(|news| news.item).collect()
}

/// A finding that has only grown keeps its beginning. One that has become a problem or an outage
/// begins again, so that its duration is that of the worse state.
fn beginning(new: &Item, receiver: &Receiver) -> i64 {
    let has_grown = |old: &&Item| {
        (old.is_problem, old.is_down) == (new.is_problem, new.is_down)
            && keys(old).iter().any(|key| {
                replaces(new, old, key) && aspects_of(old, key).len() < aspects_of(new, key).len()
            })
    };
    let earlier = findings(receiver).filter(has_grown).map(|old| old.began_at);
    earlier.fold(new.began_at, i64::min)
}

/// Returns the reported failures that must be remembered, because a check may still contain them.
fn remembered_failures(receiver: &Receiver, history: &History, now: i64) -> Vec<Item> {
    let is_needed = |item: &&Item| {
        now.abs_diff(item.happened_at) < FAILURE_MEMORY_SECONDS
            || !keys(item).iter().all(|key| history.has_ended(key))
    };
    let failures = receiver.reported.iter().filter(|item| item.happened_at != 0);
    let mut failures = Vec::from_iter(failures.filter(is_needed).cloned());
    failures.sort_by_key(|item| Reverse(item.happened_at));
    failures.truncate(FAILURES_MAX);
    failures
}

fn listed(items: &[Item]) -> Vec<Item> {
    let mut listed = items[..items.len().min(LISTED_MAX)].to_vec();
    for item in &mut listed {
        item.object_ids.truncate(LISTED_MAX);
        item.parts.truncate(LISTED_MAX);
    }
    listed
}
