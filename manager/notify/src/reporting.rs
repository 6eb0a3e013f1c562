//! The leader's loop that checks the swarm and queues messages. Without receivers it only waits.

use std::{collections::BTreeMap, time::Duration};

use skep_objects::names;
use skep_proto::skep::{NotificationFormat, NotificationReceiver as Receiver};
use skep_work::{Activity, Attempts, Failure};
use tokio::time::{Instant, sleep_until};

use crate::{
    Notifier,
    compose::{Composed, compose, rank},
    history::{Check, History},
    receivers,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The messages that wait for one receiver.
const OUTBOX_MAX: usize = 10;

/// The source of findings.
pub trait Checker: Send {
    /// Checks the swarm; `None` if that has failed. Unless `is_changing`, it may reuse what is
    /// expensive to find out.
    fn check(&mut self, is_changing: bool) -> impl Future<Output = Option<Check>> + Send;
}

pub async fn run(notifier: &Notifier, mut checker: impl Checker) {
    let mut history = History::new(Instant::now());
    let mut attempts = BTreeMap::<String, Attempts>::new();
    loop {
        let (mut receivers, changed) = receivers::watch(&notifier.store);
        receivers.retain(|receiver| receiver.format() != NotificationFormat::Heartbeat);
        attempts.retain(|name, _| receivers.iter().any(|receiver| receiver.name == *name));
        if receivers.is_empty() {
            changed.await;
            history = History::new(Instant::now());
            continue;
        }
        drop(changed);
        let now = Instant::now();
        if let Some(mut check) = checker.check(history.is_changing()).await {
            // Of the findings with one key, the first is reported.
            check.items.sort_by_key(rank);
            history.add(check, now);
            for receiver in receivers.iter().filter(|receiver| receiver.outbox.len() < OUTBOX_MAX) {
                let attempts = attempts.entry(receiver.name.clone()).or_insert_with_key(|name| {
                    Attempts::new(Activity::Notifications, name.clone())
                });
                match queue(notifier, receiver, &history).await {
                    Ok(()) => attempts.succeeded(),
                    Err(failure) => attempts.failed(failure),
                }
            }
        }
        sleep_until(now + CHECK_INTERVAL).await;
    }
}

async fn queue(notifier: &Notifier, receiver: &Receiver, history: &History) -> Result<(), Failure> {
    let name_of = |id: &str| names::replace_ids(&notifier.store.view(), id.into(), &[id.into()]);
    let composed = compose(receiver, history, notifier.now(), name_of);
    let Some(Composed { message, reported }) = composed else {
        return Ok(());
    };
    let written = receivers::modify(&notifier.store, receiver, |stored| {
        stored.reported = reported;
        stored.outbox.push(message);
    });
    written.await.map_err(|error| Failure::new("cannot queue a message", error))
}
