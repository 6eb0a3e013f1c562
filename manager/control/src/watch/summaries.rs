//! The Summaries service: all changes, with only a summary of each task, in few messages.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream, stream::BoxStream};
use prost::Message as _;
use skep_proto::skep::{
    TaskSummary, WatchSummariesRequest, WatchSummariesResponse, summaries_server::Summaries,
};
use skep_store::{Commit, Event, Lagged, Selector, Watcher};
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use super::{
    WatchService,
    message::{MESSAGE_BYTES_MAX, wire_action, wire_event},
};

/// Minimum time between two messages that are not full. A message costs as much as a hundred tasks
/// in it.
const MESSAGE_INTERVAL: Duration = Duration::from_millis(25);

#[tonic::async_trait]
impl Summaries for WatchService {
    type WatchSummariesStream = BoxStream<'static, Result<WatchSummariesResponse, Status>>;

    async fn watch_summaries(
        &self,
        _: Request<WatchSummariesRequest>,
    ) -> Result<Response<Self::WatchSummariesStream>, Status> {
        let (_, watcher) = self.store.watch(Selector::all());
        let batches = Batches { watcher, rest: None, next_at: Instant::now() };
        let established = stream::once(async { Ok(WatchSummariesResponse::default()) });
        let messages = stream::try_unfold(batches, |mut batches| async {
            let message =
                batches.next().await.map_err(|lagged| Status::aborted(lagged.to_string()))?;
            Ok(Some((message, batches)))
        });
        Ok(Response::new(self.until_stopped(established.chain(messages))))
    }
}

struct Batches {
    watcher: Watcher,
    /// A commit that did not fit into the last message, and how many of its events did.
    rest: Option<(Arc<Commit>, usize)>,
    next_at: Instant,
}

impl Batches {
    /// Summarizes each commit as it comes, while its objects are in the processor's cache.
    async fn next(&mut self) -> Result<WatchSummariesResponse, Lagged> {
        let (mut commit, mut sent) = match self.rest.take() {
            Some(rest) => rest,
            None => (self.watcher.next().await?, 0),
        };
        let (mut message, mut bytes) = (WatchSummariesResponse::default(), 0);
        loop {
            while let Some(event) = commit.events.get(sent) {
                if bytes >= MESSAGE_BYTES_MAX {
                    self.rest = Some((commit, sent));
                    return Ok(message);
                }
                bytes += add(&mut message, event);
                sent += 1;
            }
            let Ok(next) = timeout_at(self.next_at, self.watcher.next()).await else { break };
            (commit, sent) = (next?, 0);
        }
        self.next_at = Instant::now() + MESSAGE_INTERVAL;
        Ok(message)
    }
}

/// Adds an event to a message. Returns its size.
fn add(message: &mut WatchSummariesResponse, event: &Event) -> usize {
    if let Event::Task(change) = event
        && let Some(task) = change.object()
    {
        let summary = TaskSummary::of(task, wire_action(change.action()));
        let bytes = summary.encoded_len();
        message.tasks.push(summary);
        return bytes;
    }
    let event = wire_event(event, false);
    let bytes = event.encoded_len();
    message.events.push(event);
    bytes
}
