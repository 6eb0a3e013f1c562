//! Notifications: the leader posts findings when they begin and end.
//!
//! Pure code: `key` identifies a finding, `history` knows for how long it has been there, `compose`
//! and `causes` decide what a receiver is told, and `text` and `format` write it. The leader runs
//! two loops: `reporting` puts messages into the stored outboxes, and `delivery` empties them. Only
//! `http` and `mail` reach outside the swarm.

#![forbid(unsafe_code)]

mod causes;
mod compose;
mod delivery;
mod format;
mod history;
mod http;
mod key;
mod mail;
mod receivers;
mod reporting;
mod service;
#[cfg(test)]
mod tests;
mod text;

use std::{collections::BTreeMap, sync::Arc, time::UNIX_EPOCH};

use parking_lot::Mutex;
use skep_ca::Clock;
use skep_raft_group::RaftGroup;
use skep_store::Store;

pub use self::{history::Check, reporting::Checker};

/// The loops, and the service `skep.v1.Notifications`. Cheap to clone.
#[derive(Clone)]
pub struct Notifier {
    store: Store,
    group: Arc<dyn RaftGroup>,
    clock: Clock,
    transport: Arc<dyn http::Transport>,
    /// By the name of the receiver.
    outcomes: Arc<Mutex<BTreeMap<String, delivery::Outcome>>>,
}

impl Notifier {
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, clock: Clock) -> Notifier {
        Notifier {
            store,
            group,
            clock,
            transport: Arc::new(http::Network),
            outcomes: Arc::default(),
        }
    }

    /// Runs the leader's loops. Never returns; safe to drop.
    pub async fn run(self, checker: impl Checker) {
        self.outcomes.lock().clear();
        tokio::join!(reporting::run(&self, checker), delivery::run(&self));
    }

    /// The time in Unix seconds.
    fn now(&self) -> i64 {
        self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
    }
}
