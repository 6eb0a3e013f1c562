//! The node's side of log subscriptions: receives them, and sends its tasks' output.
//!
//! Logs are not essential: an error ends a subscription, never the session.

use std::{
    collections::HashMap,
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt as _, Stream, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream, FuturesUnordered},
};
use skep_proto::swarmkit::{
    ListenSubscriptionsRequest, LogMessage, PublishLogsMessage, SubscriptionMessage,
    log_broker_client::LogBrokerClient,
};
use tokio::{sync::oneshot, time::sleep};
use tonic::{Code, Status, Streaming, transport::Channel};

use crate::executor::Executor;

/// Delay before asking again for subscriptions, because a new leader may not be ready yet.
const LISTEN_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum delay after repeated failures. It doubles each time, because thousands of nodes ask.
const LISTEN_INTERVAL_MAX: Duration = Duration::from_secs(32);
/// Maximum concurrent subscriptions. Further readers get nothing from this node.
const SUBSCRIPTIONS_MAX: usize = 128;
/// Maximum lines per message: enough to be efficient, and with lines of 16 KiB still below the
/// managers' limit of 4 MiB.
const LINES_PER_MESSAGE_MAX: usize = 128;

/// Serves subscriptions for as long as it is polled. Safe to drop: readers are told that the node
/// is gone.
pub(crate) async fn serve(executor: &dyn Executor, channel: Channel) -> Infallible {
    let mut interval = LISTEN_INTERVAL;
    loop {
        let mut client = LogBrokerClient::new(channel.clone());
        let ended = match client.listen_subscriptions(ListenSubscriptionsRequest {}).await {
            Ok(subscriptions) => {
                interval = LISTEN_INTERVAL;
                listen(executor, client, subscriptions.into_inner()).await
            }
            Err(status) if status.code() == Code::Unimplemented => {
                tracing::debug!("the manager has no log broker");
                std::future::pending().await
            }
            Err(status) => Err(status),
        };
        if let Err(status) = ended {
            tracing::debug!(%status, "no log subscriptions; asking again");
        }
        sleep(interval).await;
        interval = (interval * 2).min(LISTEN_INTERVAL_MAX);
    }
}

/// Resolves with the id of a subscription that has ended.
type Publishing = BoxFuture<'static, String>;

async fn listen(
    executor: &dyn Executor,
    client: LogBrokerClient<Channel>,
    mut subscriptions: Streaming<SubscriptionMessage>,
) -> Result<(), Status> {
    // Dropping the sender ends a subscription.
    let mut open: HashMap<String, oneshot::Sender<Infallible>> = HashMap::new();
    let mut publishing: FuturesUnordered<Publishing> = FuturesUnordered::new();
    loop {
        tokio::select! {
            message = subscriptions.message() => match message? {
                None => return Ok(()),
                Some(message) if message.close => { open.remove(&message.id); }
                Some(message) if open.contains_key(&message.id) => {}
                Some(message) if open.len() >= SUBSCRIPTIONS_MAX => {
                    tracing::warn!(subscription = message.id, "too many readers of logs");
                }
                Some(message) => {
                    let (stop, stopped) = oneshot::channel();
                    open.insert(message.id.clone(), stop);
                    publishing.push(publish(executor, client.clone(), message, stopped));
                }
            },
            Some(id) = publishing.next() => { open.remove(&id); }
        }
    }
}

fn publish(
    executor: &dyn Executor,
    client: LogBrokerClient<Channel>,
    subscription: SubscriptionMessage,
    stopped: oneshot::Receiver<Infallible>,
) -> Publishing {
    let SubscriptionMessage { id, selector, options, .. } = subscription;
    let lines = executor.logs(&selector.unwrap_or_default(), &options.unwrap_or_default());
    let message = {
        let id = id.clone();
        move |messages: Vec<LogMessage>, close| PublishLogsMessage {
            subscription_id: id.clone(),
            messages,
            close,
        }
    };
    let last = message(Vec::new(), true);
    let messages = lines
        .ready_chunks(LINES_PER_MESSAGE_MAX)
        .take_until(stopped)
        .map(move |lines| message(lines, false))
        .chain(stream::iter([last]))
        .boxed();
    send(client, id, Messages(messages)).boxed()
}

/// The messages of a subscription. A named type, because the compiler cannot prove that a call with
/// the bare stream is `Send`.
struct Messages(BoxStream<'static, PublishLogsMessage>);

impl Stream for Messages {
    type Item = PublishLogsMessage;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

async fn send(mut client: LogBrokerClient<Channel>, id: String, messages: Messages) -> String {
    if let Err(status) = client.publish_logs(messages).await {
        tracing::debug!(%status, subscription = id, "log subscription ended");
    }
    id
}

#[cfg(test)]
mod tests;
