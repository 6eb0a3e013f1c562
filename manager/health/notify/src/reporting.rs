//! The leader's loop that checks the swarm and queues messages. Without receivers it only waits.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use skep_objects::names;
use skep_proto::skep::{Notification, NotificationReceiver as Receiver};
use skep_work::{Activity, Attempts, Failure};
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    Notifier,
    compose::{Composed, compose, rank},
    history::{Check, History},
    receivers,
    text::log_line,
};

pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The messages that wait for one receiver.
pub const OUTBOX_MAX: usize = 10;
/// A message is sent without the log line of a node that is slower.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// After a jump of the date, checks pause for this long. With a wrong date they would find expired
/// certificates and overdue backups.
const JUMP_DELAY: Duration = Duration::from_secs(30);

/// The source of findings.
pub trait Checker: Send + Sync {
    /// Checks the swarm; `None` if that has failed. Unless `is_changing`, it may reuse what is
    /// expensive to find out.
    fn check(&mut self, is_changing: bool) -> impl Future<Output = Option<Check>> + Send;

    /// Fetches the last line that a task has logged, if its node has one. Safe to cancel.
    fn last_log_line(&self, task_id: &str) -> impl Future<Output = Option<String>> + Send;
}

/// The state that the leader keeps in memory for one receiver.
struct Progress {
    attempts: Attempts,
    /// The check of its last message, or the one before its first check.
    composed_at: Instant,
}

pub async fn run(notifier: &Notifier, mut checker: impl Checker) {
    let mut history = History::new(Instant::now());
    let mut progress = BTreeMap::<receivers::Id, Progress>::new();
    loop {
        let (mut receivers, changed) = receivers::watch(&notifier.store);
        receivers.retain(receivers::gets_messages);
        progress.retain(|id, _| receivers.iter().any(|receiver| receivers::id(receiver) == *id));
        if receivers.is_empty() {
            changed.await;
            history = History::new(Instant::now());
            continue;
        }
        drop(changed);
        for receiver in &receivers {
            progress.entry(receivers::id(receiver)).or_insert_with(|| Progress {
                attempts: Attempts::new(Activity::Notifications, receiver.name.clone()),
                composed_at: history.checked_at(),
            });
        }
        let now = Instant::now();
        let has_jumped = notifier.clock.doubted_for().is_some_and(|time| time < JUMP_DELAY);
        if !has_jumped && let Some(mut check) = checker.check(history.is_changing()).await {
            // If several findings have the same key, only the first is reported.
            check.items.sort_by_key(rank);
            history.add(check, now);
            let mut log_lines = BTreeMap::new();
            for receiver in receivers.iter().filter(|receiver| receiver.outbox.len() < OUTBOX_MAX) {
                let Some(progress) = progress.get_mut(&receivers::id(receiver)) else { continue };
                let name_of =
                    |id: &str| names::replace_ids(&notifier.store.view(), id.into(), &[id.into()]);
                let composed =
                    compose(receiver, &history, progress.composed_at, notifier.now(), name_of);
                let Some(mut composed) = composed else {
                    progress.attempts.succeeded();
                    continue;
                };
                if receiver.with_log_line {
                    add_log_lines(&mut composed.message, &checker, &mut log_lines).await;
                }
                match queue(notifier, receiver, composed).await {
                    Ok(()) => {
                        progress.attempts.succeeded();
                        progress.composed_at = now;
                    }
                    Err(failure) => progress.attempts.failed(failure),
                }
            }
        }
        sleep_until(now + CHECK_INTERVAL).await;
    }
}

/// `fetched` has the lines that were read for another receiver, by the ID of their task.
async fn add_log_lines(
    message: &mut Notification,
    checker: &impl Checker,
    fetched: &mut BTreeMap<String, String>,
) {
    let task_ids = message.began.iter().map(|item| item.failed_task_id.clone());
    let missing = task_ids.filter(|id| !id.is_empty() && !fetched.contains_key(id));
    let fetching = BTreeSet::from_iter(missing).into_iter().map(|id| async move {
        let line = timeout(LOG_TIMEOUT, checker.last_log_line(&id)).await.ok().flatten();
        (id, log_line(&line.unwrap_or_default()))
    });
    fetched.extend(join_all(fetching).await);
    for item in &mut message.began {
        item.log_line = fetched.get(&item.failed_task_id).cloned().unwrap_or_default();
    }
}

async fn queue(
    notifier: &Notifier,
    receiver: &Receiver,
    composed: Composed,
) -> Result<(), Failure> {
    let written = receivers::modify(&notifier.store, receiver, |stored| {
        stored.reported = composed.reported;
        stored.outbox.push(composed.message);
    });
    written.await.map_err(|error| Failure::new("cannot queue a message", error))
}
