//! The leader's loop that sends messages and heartbeats. No receiver waits for another.

use std::{collections::BTreeSet, time::Duration};

use skep_proto::skep::{Notification, NotificationReceiver as Receiver, RefusedRecipient};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::time::Instant;

use crate::{
    Notifier, format,
    http::{Request, SendError},
    mail, receivers,
    reporting::OUTBOX_MAX,
};

/// From the start of one request to that of the next. Uptime Kuma expects one in 60 s by default,
/// which leaves room for an election or a lost request.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF: Policy = Policy::doubling(Duration::from_secs(5), Duration::from_secs(60));
/// The longest delay that a receiver may ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);
/// The first delay for a recipient that a mail server has deferred. It doubles up to that limit.
const DEFERRED_DELAY_MIN: Duration = Duration::from_secs(30);
/// The messages that wait only for deferred recipients. They must leave room for new messages.
const DEFERRED_MAX: usize = OUTBOX_MAX / 2;

/// How the requests to a receiver went.
#[derive(Clone, Default)]
pub struct Outcome {
    pub delivered_at: i64,
    pub error: Option<SendError>,
}

pub async fn run(notifier: &Notifier) {
    let mut workers = Workers::new(Activity::Notifications, BACKOFF);
    loop {
        let (all, changed) = receivers::watch(&notifier.store);
        workers.retain(|id| all.iter().any(|receiver| receivers::id(receiver) == *id));
        for receiver in all {
            workers.wake(receivers::id(&receiver), |_| Delivery {
                notifier: notifier.clone(),
                id: receivers::id(&receiver),
                heartbeat_at: Instant::now(),
                retry: (Instant::now(), DEFERRED_DELAY_MIN),
                unsaved: None,
            });
        }
        tokio::select! {
            () = changed => {}
            _ = workers.next_ended() => {}
        }
    }
}

/// Sends the messages or the heartbeats of one receiver.
struct Delivery {
    notifier: Notifier,
    id: receivers::Id,
    heartbeat_at: Instant,
    /// When the recipients that a mail server has deferred are tried again, and the next delay.
    retry: (Instant, Duration),
    /// A delivery that is not stored yet.
    unsaved: Option<Sent>,
}

/// The outcome of sending a message.
struct Sent {
    message: Notification,
    /// The addresses that were tried, and those of them that were refused.
    tried: Vec<String>,
    refused: Vec<RefusedRecipient>,
    /// The addresses that still wait for the message.
    deferred_to: Vec<String>,
}

impl Worker for Delivery {
    fn subject(&self) -> String {
        self.id.name.clone()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        let Some(receiver) = receivers::find(&self.notifier.store, &self.id) else {
            return Ok(Next::Gone);
        };
        if self.unsaved.is_some() {
            self.save(&receiver).await?;
            return Ok(Next::Now);
        }
        if !receiver.outbox.is_empty() {
            return self.deliver(&receiver).await;
        }
        self.retry.1 = DEFERRED_DELAY_MIN;
        if receivers::gets_messages(&receiver) {
            return Ok(Next::OnChange);
        }
        let now = Instant::now();
        if self.heartbeat_at <= now {
            self.send(&receiver, &Notification::default(), &[]).await?;
            self.heartbeat_at = now + HEARTBEAT_INTERVAL;
        }
        Ok(Next::At(self.heartbeat_at))
    }
}

impl Delivery {
    /// Sends each message of the outbox once. Each recipient of a mail gets them in order, and none
    /// waits for another.
    async fn deliver(&mut self, receiver: &Receiver) -> Result<Next, Failure> {
        let (retry_at, delay) = self.retry;
        let is_retry_due = retry_at <= Instant::now();
        let mut behind = BTreeSet::new();
        for message in &receiver.outbox {
            let wanted = match &message.deferred_to[..] {
                [] => mail::recipients(&receiver.url),
                deferred if is_retry_due => deferred.to_vec(),
                deferred => {
                    behind.extend(deferred.iter().cloned());
                    continue;
                }
            };

            // A recipient that still waits for an earlier message must not get this one first.
            let (mut deferred_to, tried): (Vec<_>, Vec<_>) =
                wanted.into_iter().partition(|address| behind.contains(address));
            let mut refused = Vec::new();
            if !tried.is_empty() || deferred_to.is_empty() {
                refused = self.send(receiver, message, &tried).await?;
            }

            let temporary = refused.iter().filter(|refusal| refusal.is_temporary);
            deferred_to.extend(temporary.map(|refusal| refusal.address.clone()));
            behind.extend(deferred_to.iter().cloned());
            self.unsaved = Some(Sent { message: message.clone(), tried, refused, deferred_to });
            self.save(receiver).await?;
        }

        if behind.is_empty() {
            return Ok(Next::Now);
        }
        if is_retry_due {
            self.retry = (Instant::now() + delay, (2 * delay).min(RETRY_AFTER_MAX));
        }
        Ok(Next::At(self.retry.0))
    }

    async fn save(&mut self, receiver: &Receiver) -> Result<(), Failure> {
        let Some(sent) = &self.unsaved else { return Ok(()) };
        let saved = receivers::modify(&self.notifier.store, receiver, |stored| sent.apply(stored));
        saved.await.map_err(|error| Failure::new("cannot remove a sent message", error))?;
        self.unsaved = None;
        Ok(())
    }

    async fn send(
        &self,
        receiver: &Receiver,
        message: &Notification,
        recipients: &[String],
    ) -> Result<Vec<RefusedRecipient>, Failure> {
        // A leader without a quorum must neither look alive nor repeat what its successor sends.
        let barrier = self.notifier.group.read_barrier().await;
        barrier.map_err(|error| Failure::new("cannot notify", error))?;
        self.notifier.send(receiver, message, recipients).await.map_err(|error| {
            let asked = match error {
                SendError::Refused { retry_after: Some(asked), .. } => asked.min(RETRY_AFTER_MAX),
                _ => Duration::ZERO,
            };
            Failure::new("cannot notify", error).retry_after(asked)
        })
    }
}

impl Sent {
    /// Removes the message from the outbox, or leaves it there for those who still wait for it.
    fn apply(&self, stored: &mut Receiver) {
        stored.refused.retain(|refusal| !self.tried.contains(&refusal.address));
        stored.refused.extend(self.refused.iter().cloned());
        stored.refused.sort_by(|one, other| one.address.cmp(&other.address));
        let Some(at) = stored.outbox.iter().position(|queued| *queued == self.message) else {
            return;
        };
        if self.deferred_to.is_empty() {
            stored.outbox.remove(at);
            return;
        }
        stored.outbox[at].deferred_to.clone_from(&self.deferred_to);
        let is_deferred = |queued: &Notification| !queued.deferred_to.is_empty();
        if stored.outbox.iter().filter(|queued| is_deferred(queued)).count() > DEFERRED_MAX
            && let Some(oldest) = stored.outbox.iter().position(is_deferred)
        {
            stored.outbox.remove(oldest);
        }
    }
}

impl Notifier {
    /// Makes one request, and remembers its outcome. A mail goes to `recipients`, or to all if that
    /// is empty. Returns those who were refused; the refusal of all is an error.
    pub(crate) async fn send(
        &self,
        receiver: &Receiver,
        message: &Notification,
        recipients: &[String],
    ) -> Result<Vec<RefusedRecipient>, SendError> {
        let request = format::request(receiver, message, self.now());
        let sent =
            self.transport.send(Request { recipients: recipients.to_vec(), ..request }).await;
        let result = sent.and_then(|refused| {
            let is_total =
                !refused.is_empty() && refused.len() >= mail::recipients(&receiver.url).len();
            if is_total { Err(SendError::RecipientsRefused(refused)) } else { Ok(refused) }
        });
        let mut outcomes = self.outcomes.lock();
        let outcome = outcomes.entry(receiver.name.clone()).or_default();
        outcome.error = result.clone().err();
        if result
            .as_ref()
            .is_ok_and(|refused| recipients.is_empty() || refused.len() < recipients.len())
        {
            outcome.delivered_at = self.now();
        }
        result
    }
}
