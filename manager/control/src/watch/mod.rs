//! The Watch service: a stream of the store's commits.
//!
//! Every manager serves it from its own store, so a follower's stream may lag behind the leader's.
//! The stream begins with an empty message; everything committed afterwards is included. Then each
//! commit with selected events is one message, with the version for resuming. Secrets are redacted
//! as in the Control service.
//!
//! A slow client is not buffered without limit: the store's watcher gives up, and the stream ends
//! with an error that names the version to resume from.

mod message;
mod selector;
mod summaries;

use std::{collections::VecDeque, pin::Pin};

use futures::{Stream, StreamExt, future, stream, stream::BoxStream};
use skep_proto::swarmkit::{WatchMessage, WatchRequest, watch_server::Watch};
use skep_store::{ResumeError, Store, Watcher};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// The Watch and Summaries services.
#[derive(Clone)]
pub struct WatchService {
    store: Store,
    stop: CancellationToken,
}

impl WatchService {
    /// A service over this manager's store.
    pub fn new(store: Store) -> WatchService {
        WatchService { store, stop: CancellationToken::new() }
    }

    /// Ends all streams with an error when the manager stops. Its store then gets no more changes,
    /// although the daemon may run on as a worker.
    #[must_use]
    pub fn until(self, stop: CancellationToken) -> WatchService {
        WatchService { stop, ..self }
    }

    fn until_stopped<T: Send + 'static>(
        &self,
        messages: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> BoxStream<'static, Result<T, Status>> {
        let stopped = Status::unavailable("this manager is stopping; call another one");
        let stop = self.stop.clone();
        let end = stream::iter([Err(stopped)]).filter(move |_| future::ready(stop.is_cancelled()));
        messages.take_until(self.stop.clone().cancelled_owned()).chain(end).boxed()
    }
}

/// A stream of messages; ends only with an error, or when the client goes.
pub type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchMessage, Status>> + Send>>;

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = WatchStream;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<WatchStream>, Status> {
        let request = request.into_inner();
        let selector = selector::selector(&request.entries)?;
        let (version, watcher) = match request.resume_from {
            Some(from) => {
                let watcher = self.store.watch_from(from.index, selector).map_err(cannot_resume)?;
                (from.index, watcher)
            }
            None => {
                let (view, watcher) = self.store.watch(selector);
                (view.version(), watcher)
            }
        };
        let watching = Watching {
            watcher,
            version,
            old: request.include_old_object,
            waiting: VecDeque::new(),
        };
        let established = stream::once(async { Ok(WatchMessage::default()) });
        let messages = stream::unfold(Some(watching), |watching| async {
            let mut watching = watching?;
            Some(match watching.next().await {
                Ok(message) => (Ok(message), Some(watching)),
                Err(status) => (Err(status), None),
            })
        });
        Ok(Response::new(self.until_stopped(established.chain(messages))))
    }
}

struct Watching {
    watcher: Watcher,
    /// The version of the last commit that was sent completely.
    version: u64,
    old: bool,
    /// The rest of a commit that is too large for one message.
    waiting: VecDeque<WatchMessage>,
}

impl Watching {
    async fn next(&mut self) -> Result<WatchMessage, Status> {
        if self.waiting.is_empty() {
            let commit = self.watcher.next().await.map_err(|lagged| {
                Status::aborted(format!(
                    "{lagged} (or resume from version {}, while it is still kept)",
                    self.version
                ))
            })?;
            self.waiting = message::messages(&commit, self.old);
        }
        let message = self.waiting.pop_front().unwrap_or_default();
        if let Some(version) = &message.version {
            self.version = version.index;
        }
        Ok(message)
    }
}

fn cannot_resume(error: ResumeError) -> Status {
    match error {
        ResumeError::Compacted { .. } => {
            Status::out_of_range(format!("{error}; list the objects, and watch without a version"))
        }
        ResumeError::Ahead { .. } => {
            Status::unavailable(format!("{error}; try again, or ask another manager"))
        }
    }
}

#[cfg(test)]
mod tests;
