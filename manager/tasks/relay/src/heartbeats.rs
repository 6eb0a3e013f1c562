//! Sends the heartbeats of many workers to the leader in one call. A call costs it far more than a
//! heartbeat in it.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use skep_proto::{
    ids::{NodeId, SessionId},
    prost_types,
    skep::{HeartbeatsRequest, heartbeats_request::Heartbeat, sessions_client::SessionsClient},
};
use tokio::{
    sync::{Notify, oneshot},
    time::sleep,
};
use tonic::{Code, Request};

use crate::{Gateway, Term};

/// How long a heartbeat waits to be batched with others. The leader schedules them to fall due
/// together.
const GATHER_TIME: Duration = Duration::from_millis(20);
/// Heartbeats that wait for a call. Further ones are sent alone.
const WAITING_MAX: usize = 4_096;
/// Concurrent calls: new heartbeats must not wait behind those for a leader that is gone.
const CALLS_MAX: usize = 256;
/// The timeout of a call to the leader. Workers wait this long for an answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

struct Waiting {
    heartbeat: Heartbeat,
    term: u64,
    period: oneshot::Sender<Option<prost_types::Duration>>,
}

#[derive(Default)]
pub struct Heartbeats {
    waiting: Mutex<Vec<Waiting>>,
    added: Notify,
    /// The last term whose leader did not know the call.
    unsupported_in: AtomicU64,
}

impl Heartbeats {
    /// Returns whether heartbeats are to be batched with [`send`](Self::send): another manager
    /// leads, and batches have not turned out to be unsupported in this term.
    pub fn are_batched(&self, term: Term) -> bool {
        !term.is_own && term.number > self.unsupported_in.load(Relaxed)
    }

    /// Sends a heartbeat as part of a batch, and returns the time until the next one. Returns
    /// `None` if this one must be sent on its own. The future is safe to drop.
    pub async fn send(
        &self,
        node: NodeId,
        session: SessionId,
        term: Term,
    ) -> Option<prost_types::Duration> {
        let (period, answer) = oneshot::channel();
        let heartbeat = Heartbeat { node_id: node.to_string(), session_id: session.to_string() };
        self.add(Waiting { heartbeat, term: term.number, period });
        answer.await.ok()?
    }

    fn add(&self, heartbeat: Waiting) {
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() {
            self.added.notify_one();
        }
        if waiting.len() < WAITING_MAX {
            waiting.push(heartbeat);
        }
    }

    /// Makes the calls. Never returns.
    pub async fn run(&self, own: Gateway) {
        let batches = stream::repeat(()).then(|()| async {
            self.added.notified().await;
            sleep(GATHER_TIME).await;
            std::mem::take(&mut *self.waiting.lock())
        });
        batches.for_each_concurrent(CALLS_MAX, |batch| self.call(own.clone(), batch)).await;
    }

    async fn call(&self, own: Gateway, batch: Vec<Waiting>) {
        let term = batch.first().map_or(0, |first| first.term);
        let (heartbeats, periods): (_, Vec<_>) =
            batch.into_iter().map(|waiting| (waiting.heartbeat, waiting.period)).unzip();
        let mut request = Request::new(HeartbeatsRequest { heartbeats });
        request.set_timeout(CALL_TIMEOUT);
        match SessionsClient::new(own).heartbeats(request).await {
            Ok(response) => {
                for (period, answer) in periods.into_iter().zip(response.into_inner().answers) {
                    // The worker may be gone.
                    let _ = period.send(answer.period);
                }
            }
            Err(status) if status.code() == Code::Unimplemented => {
                self.unsupported_in.fetch_max(term, Relaxed);
            }
            Err(status) => tracing::debug!(%status, "heartbeats are sent one by one"),
        }
    }
}
