//! The leader's loop that sends messages and heartbeats. No receiver waits for another.

use std::time::Duration;

use skep_proto::skep::{Notification, NotificationFormat, NotificationReceiver as Receiver};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::time::Instant;

use crate::{Notifier, format, http::SendError, receivers};

/// From the start of one request to that of the next. Uptime Kuma expects one in 60 s by default,
/// which leaves room for an election or a lost request.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF: Policy = Policy::doubling(Duration::from_secs(5), Duration::from_secs(60));
/// The longest delay that a receiver may ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);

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
                sent: None,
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
    /// The receiver has this message, but it is still in the outbox.
    sent: Option<Notification>,
}

impl Worker for Delivery {
    fn subject(&self) -> String {
        self.id.name.clone()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        let Some(receiver) = receivers::find(&self.notifier.store, &self.id) else {
            return Ok(Next::Gone);
        };
        if let Some(message) = receiver.outbox.first() {
            self.deliver(&receiver, message).await?;
            return Ok(Next::Now);
        }
        if receiver.format() != NotificationFormat::Heartbeat {
            return Ok(Next::OnChange);
        }
        let now = Instant::now();
        if self.heartbeat_at <= now {
            self.send(&receiver, &Notification::default()).await?;
            self.heartbeat_at = now + HEARTBEAT_INTERVAL;
        }
        Ok(Next::At(self.heartbeat_at))
    }
}

impl Delivery {
    /// Sends a message once, and removes it from the outbox.
    async fn deliver(
        &mut self,
        receiver: &Receiver,
        message: &Notification,
    ) -> Result<(), Failure> {
        if self.sent.as_ref() != Some(message) {
            self.send(receiver, message).await?;
            self.sent = Some(message.clone());
        }
        let remove = |stored: &mut Receiver| stored.outbox.retain(|queued| queued != message);
        let removed = receivers::modify(&self.notifier.store, receiver, remove).await;
        removed.map_err(|error| Failure::new("cannot remove a sent message", error))?;
        self.sent = None;
        Ok(())
    }

    async fn send(&self, receiver: &Receiver, message: &Notification) -> Result<(), Failure> {
        // A leader without a quorum must neither look alive nor repeat what its successor sends.
        let barrier = self.notifier.group.read_barrier().await;
        barrier.map_err(|error| Failure::new("cannot notify", error))?;
        self.notifier.send(receiver, message).await.map_err(|error| {
            let asked = match error {
                SendError::Refused { retry_after: Some(asked), .. } => asked.min(RETRY_AFTER_MAX),
                _ => Duration::ZERO,
            };
            Failure::new("cannot notify", error).retry_after(asked)
        })
    }
}

impl Notifier {
    /// Makes one request, and remembers its outcome.
    pub(crate) async fn send(
        &self,
        receiver: &Receiver,
        message: &Notification,
    ) -> Result<(), SendError> {
        let result = self.transport.send(format::request(receiver, message, self.now())).await;
        let mut outcomes = self.outcomes.lock();
        let outcome = outcomes.entry(receiver.name.clone()).or_default();
        outcome.error = result.clone().err();
        if result.is_ok() {
            outcome.delivered_at = self.now();
        }
        result
    }
}
