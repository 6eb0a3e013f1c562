//! Queries over the cluster's state. They run on an up-to-date view, on blocking threads, a few at
//! a time.
//!
//! An answer may take hundreds of MiB, so a query keeps its turn until the answer is sent.

use std::{sync::Arc, time::Duration};

use skep_api::gateway::UntilSent;
use skep_raft_group::RaftGroup;
use skep_store::{Store, View};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status};

use crate::control::errors::ControlError;

/// A caller that does not read its answer holds up the others for no longer than this.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the queries of one service. Clones share the limit.
#[derive(Clone)]
pub struct QueryPool {
    store: Store,
    /// `None` if stale views are acceptable.
    group: Option<Arc<dyn RaftGroup>>,
    room: Arc<Semaphore>,
}

impl QueryPool {
    /// `at_once_max` queries run at a time; others wait.
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, at_once_max: usize) -> QueryPool {
        QueryPool { store, group: Some(group), room: Arc::new(Semaphore::new(at_once_max)) }
    }

    /// Returns this pool without read barriers.
    pub fn stale(&self) -> QueryPool {
        QueryPool { group: None, ..self.clone() }
    }

    /// Waits until the store has every acknowledged write, unless the pool is
    /// [`stale`](Self::stale).
    pub async fn read_barrier(&self) -> Result<(), ControlError> {
        match &self.group {
            Some(group) => Ok(group.read_barrier().await?),
            None => Ok(()),
        }
    }

    /// Runs a query on a view that includes every write acknowledged before the call. When the
    /// future is dropped a running query finishes unnoticed.
    pub async fn run<R: Send + 'static>(
        &self,
        compute: impl FnOnce(View) -> Result<R, ControlError> + Send + 'static,
    ) -> Result<Response<R>, Status> {
        self.read_barrier().await?;
        let closed = |_| Status::unavailable("this manager is stopping");
        let turn = self.room.clone().acquire_owned().await.map_err(closed)?;
        let view = self.store.view();
        // The turn is held until the query ends, even if the caller has gone.
        let computing = skep_host::spawn_blocking(move || (compute(view), turn));
        let (answer, turn) = computing.await.map_err(|error| {
            Status::internal(format!("the answer could not be computed: {error}"))
        })?;
        let mut response = Response::new(answer?);
        response.extensions_mut().insert(hold_until_sent(turn));
        Ok(response)
    }
}

/// Keeps the turn until the returned value is dropped, or the timeout has passed. Not generic, so
/// that the code of its task is compiled once.
fn hold_until_sent(turn: OwnedSemaphorePermit) -> UntilSent {
    let sent = CancellationToken::new();
    let until_sent = UntilSent(sent.clone().drop_guard().into());
    tokio::spawn(async move {
        let _turn = turn;
        timeout(SEND_TIMEOUT, sent.cancelled()).await
    });
    until_sent
}

#[cfg(test)]
mod tests {
    use skep_raft_group::testing::TestGroup;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_query_waits_until_the_last_answer_is_sent_but_not_for_ever() {
        let pool = QueryPool::new(Store::system(), Arc::new(TestGroup::of(&["manager"])), 1);
        let start = Instant::now();
        drop(pool.run(|_| Ok(())).await.unwrap());
        let _unsent = pool.run(|_| Ok(())).await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);
        pool.run(|_| Ok(())).await.unwrap();
        assert_eq!(start.elapsed(), SEND_TIMEOUT);
    }
}
