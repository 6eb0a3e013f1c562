//! The relay stands between the workers that are connected to this manager and the gateway. It
//! keeps their sessions through a change of leader, so that only the workers of a lost manager
//! connect again.
//!
//! - `stream` continues a worker's streams with those of the next leader.
//! - `reports` keeps task statuses until they are stored. A leader answers before it writes, and a
//!   worker repeats them only in a new session.
//! - `heartbeats` sends those of many workers to the leader in one call.
//! - `local_engine` gives the engine of this machine an address that it can reach.
//!
//! Where any of this fails, as with a leader that does not know `skep.v1.Sessions`, the worker sees
//! what it would without the relay.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod calls;
mod heartbeats;
mod local_engine;
mod message;
mod reports;
mod session;
mod stream;
#[cfg(test)]
mod tests;

use std::{convert::Infallible, sync::Arc};

use http::{Request, Response};
use skep_raft_group::RaftGroup;
use skep_store::Store;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;

pub use self::local_engine::OwnManager;
use self::{heartbeats::Heartbeats, reports::Unchecked, session::Sessions};

/// Answers gRPC calls, and forwards those for the leader.
pub type Gateway = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// A raft term that has a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Term {
    /// The raft term's number.
    pub number: u64,
    /// Whether this manager is its leader.
    pub is_own: bool,
}

/// The service of the remote listener. Cheap to clone; always ready.
#[derive(Clone)]
pub struct Relay(Arc<Inner>);

struct Inner {
    own: OwnManager,
    gateway: Gateway,
    store: Store,
    stop: CancellationToken,
    term: watch::Sender<Term>,
    sessions: Sessions,
    /// Turns of the streams that are being resumed.
    resuming: Semaphore,
    unchecked: Unchecked,
    heartbeats: Heartbeats,
}

impl Relay {
    /// Creates a relay in front of the remote listener's gateway. Once `stop` is cancelled, it
    /// resumes no streams.
    pub fn new(own: OwnManager, gateway: Gateway, store: Store, stop: CancellationToken) -> Relay {
        Relay(Arc::new(Inner {
            own,
            gateway,
            store,
            stop,
            term: watch::Sender::default(),
            sessions: Sessions::default(),
            resuming: Semaphore::new(stream::RESUMING_MAX),
            unchecked: Unchecked::default(),
            heartbeats: Heartbeats::default(),
        }))
    }

    /// Sets the last term whose leader is known.
    pub fn set_term(&self, term: Term) {
        self.0.term.send_if_modified(|last| std::mem::replace(last, term) != term);
    }

    /// Does the work that belongs to no call. `own` makes calls in this manager's name. Never
    /// returns.
    pub async fn run(&self, group: &dyn RaftGroup, own: Gateway) {
        tokio::join!(self.0.unchecked.run(&self.0.store, group), self.0.heartbeats.run(own));
    }

    fn term(&self) -> Term {
        *self.0.term.borrow()
    }
}
