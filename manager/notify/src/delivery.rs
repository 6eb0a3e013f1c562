//! The leader's loop that sends messages and heartbeats. No receiver waits for another.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_proto::skep::{Notification, NotificationFormat, NotificationReceiver as Receiver};
use tokio::time::sleep;
use tracing::warn;

use crate::{Notifier, format, http::SendError, receivers};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after a failure doubles from the first of these to the second.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The longest delay that a receiver may ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);

/// How the requests to a receiver went.
#[derive(Clone, Default)]
pub struct Outcome {
    pub delivered_at: i64,
    pub error: Option<SendError>,
}

pub async fn run(notifier: &Notifier) {
    let (mut served, mut running) = (Vec::<Receiver>::new(), FuturesUnordered::new());
    loop {
        let (all, changed) = receivers::watch(&notifier.store);
        for receiver in all {
            if !served.iter().any(|own| receivers::is_same(own, &receiver)) {
                served.push(receiver.clone());
                running.push(serve(notifier, receiver));
            }
        }
        tokio::select! {
            () = changed => {}
            Some(gone) = running.next() => served.retain(|own| !receivers::is_same(own, &gone)),
        }
    }
}

/// Returns the receiver when it was removed.
async fn serve(notifier: &Notifier, served: Receiver) -> Receiver {
    let mut delay = RETRY_DELAY_MIN;
    loop {
        let (all, changed) = receivers::watch(&notifier.store);
        let Some(receiver) = all.into_iter().find(|own| receivers::is_same(own, &served)) else {
            return served;
        };
        if receiver.outbox.is_empty() && receiver.format() != NotificationFormat::Heartbeat {
            changed.await;
            continue;
        }
        drop(changed);
        let Err(error) = deliver(notifier, &receiver).await else {
            delay = RETRY_DELAY_MIN;
            continue;
        };
        warn!(failing = "notifications", subject = receiver.name, %error, "cannot notify");
        let asked = match error {
            SendError::Refused { retry_after: Some(asked), .. } => asked.min(RETRY_AFTER_MAX),
            _ => Duration::ZERO,
        };
        sleep(delay.max(asked)).await;
        delay = (2 * delay).min(RETRY_DELAY_MAX);
    }
}

/// Sends the oldest message, or a heartbeat. Returns when the next one may be sent.
async fn deliver(notifier: &Notifier, receiver: &Receiver) -> Result<(), SendError> {
    // A leader without a quorum must neither look alive nor repeat what its successor sends.
    while notifier.group.read_barrier().await.is_err() {
        sleep(RETRY_DELAY_MIN).await;
    }
    let Some(message) = receiver.outbox.first() else {
        notifier.send(receiver, &Notification::default()).await?;
        sleep(HEARTBEAT_INTERVAL).await;
        return Ok(());
    };
    notifier.send(receiver, message).await?;
    let remove = |stored: &mut Receiver| stored.outbox.retain(|own| own != message);
    while receivers::modify(&notifier.store, receiver, remove).await.is_err() {
        sleep(RETRY_DELAY_MIN).await;
    }
    Ok(())
}

impl Notifier {
    /// Makes one request, and remembers its outcome.
    pub(crate) async fn send(
        &self,
        receiver: &Receiver,
        message: &Notification,
    ) -> Result<(), SendError> {
        let result = self.transport.send(format::request(receiver, message)).await;
        let mut outcomes = self.outcomes.lock();
        let outcome = outcomes.entry(receiver.name.clone()).or_default();
        outcome.error = result.clone().err();
        if result.is_ok() {
            outcome.delivered_at = self.now();
        }
        result
    }
}
