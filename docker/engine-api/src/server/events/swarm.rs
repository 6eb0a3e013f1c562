//! The events of the swarm, whenever this node is a manager. The stream outlasts init, join,
//! promotion and leave.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use skep_proto::swarmkit::control_server::Control;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::{
    backend::Backend,
    events::{EventError, EventStream, ObjectEvent, Query, time_until},
    server::state,
};

/// How often a stream checks whether a manager has started or stopped. Events in between are
/// replayed.
const MANAGER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A watch may break shortly before its manager is seen to have stopped.
const MANAGER_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies one run of the local manager, without keeping its store alive.
type ManagerRun = Option<Weak<dyn Control>>;

pub struct SwarmEvents {
    backend: Backend,
    query: Query,
    manager: ManagerRun,
    stream: Option<EventStream>,
}

impl SwarmEvents {
    /// Subscribes. It reads only this manager's store, so it needs no quorum.
    pub async fn open(backend: &Backend, query: Query) -> Result<SwarmEvents, Status> {
        let opened = SystemTime::now();
        let backend = backend.stale();
        let manager = manager_run(&backend);
        let stream = if state::swarm(&backend).await.is_ok() {
            Some(EventStream::open(&backend, query.clone()).await?)
        } else {
            None
        };
        let query = Query { since: query.since.or(Some(opened.into())), ..query };
        Ok(SwarmEvents { backend, query, manager, stream })
    }

    /// Waits for the next event. Returns `None` after the query's `until`.
    pub async fn next(&mut self) -> Result<Option<ObjectEvent>, EventError> {
        loop {
            let SwarmEvents { backend, query, manager, stream } = self;
            let next = async {
                match (stream.as_mut(), &query.until) {
                    (Some(stream), _) => return stream.next().await,
                    (None, Some(until)) => sleep(time_until(until)).await,
                    (None, None) => pending().await,
                }
                Ok(None)
            };
            tokio::select! {
                biased;
                next = next => {
                    let has_stopped = next.is_err()
                        && manager.is_some()
                        && timeout(MANAGER_STOP_TIMEOUT, changed(backend, manager)).await.is_ok();
                    if !has_stopped {
                        return next;
                    }
                }
                () = changed(backend, manager) => {}
            }
            self.resubscribe().await?;
        }
    }

    async fn resubscribe(&mut self) -> Result<(), Status> {
        if self.stream.take().is_some() {
            // The next manager may have started since the last check.
            self.query.since = Some((SystemTime::now() - MANAGER_CHECK_INTERVAL).into());
        }
        self.manager = manager_run(&self.backend);
        if self.manager.is_some() {
            self.stream = Some(EventStream::open(&self.backend, self.query.clone()).await?);
        }
        Ok(())
    }
}

fn manager_run(backend: &Backend) -> ManagerRun {
    backend.replica().map(|replica| Arc::downgrade(&replica.control))
}

/// Resolves when a manager has started, stopped or restarted.
async fn changed(backend: &Backend, known: &ManagerRun) {
    let address = |run: &ManagerRun| run.as_ref().map(|control| control.as_ptr().addr());
    while address(&manager_run(backend)) == address(known) {
        sleep(MANAGER_CHECK_INTERVAL).await;
    }
}
