//! Notifications: the leader posts findings when they begin and end.
//!
//! Pure code: `key` identifies a finding, `history` knows for how long it has been there, `compose`
//! decides with `news`, `ends`, `past_outages` and `causes` what a receiver is told, and `text` and
//! `format` write it. The leader runs two loops: `reporting` puts messages into the stored
//! outboxes, and `delivery` empties them. Every manager runs the loop of `leader_gap`. Only `http`
//! and `mail` reach outside the swarm.

#![forbid(unsafe_code)]

mod causes;
mod compose;
mod delivery;
mod endings;
mod ends;
mod format;
mod history;
mod http;
mod key;
mod leader_gap;
mod mail;
mod news;
mod past_outages;
mod receivers;
mod reporting;
mod service;
#[cfg(test)]
mod tests;
mod text;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use skep_ca::{Clock, date_watch::SteadyClock};
use skep_proto::skep::LeaderGap;
use skep_raft_group::RaftGroup;
use skep_store::Store;

pub use self::{
    history::{Check, END_DELAY},
    key::IMAGE_UPDATED,
    leader_gap::LastSeenFile,
    mail::refusal_text,
    past_outages::{PAST_OUTAGE_MIN, SERVICE_WAS_DOWN, SWARM_WAS_DOWN},
    reporting::Checker,
    text::period,
};

/// The loops, and the service `skep.v1.Notifications`. Cheap to clone.
#[derive(Clone)]
pub struct Notifier {
    store: Store,
    group: Arc<dyn RaftGroup>,
    clock: SteadyClock,
    transport: Arc<dyn http::Transport>,
    /// The outcome of the deliveries to each receiver, by receiver name.
    outcomes: Arc<Mutex<BTreeMap<String, delivery::Outcome>>>,
    leader_gap: Arc<Mutex<Option<LeaderGap>>>,
}

impl Notifier {
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, clock: Clock) -> Notifier {
        Notifier {
            store,
            group,
            clock: SteadyClock::new(clock),
            transport: Arc::new(http::Network),
            outcomes: Arc::default(),
            leader_gap: Arc::default(),
        }
    }

    /// Runs the leader's loops. Never returns; safe to drop.
    pub async fn run(self, checker: impl Checker) {
        self.outcomes.lock().clear();
        tokio::join!(reporting::run(&self, checker), delivery::run(&self));
    }

    /// Returns the current time in Unix seconds.
    fn now(&self) -> i64 {
        self.clock.now()
    }
}

/// Subtracts `time` from `now`, in Unix seconds.
fn before(now: i64, time: std::time::Duration) -> i64 {
    now.saturating_sub(time.as_secs().cast_signed())
}
