//! HTTPS for services: the leader orders certificates, the store keeps them, and stock Traefik
//! serves them from a file that the daemon of its node writes.
//!
//! Pure code: `sites` finds the names and proxies, `schedule` decides what is due, `routes` and
//! `traefik` make the file, [`listing`] explains each name, [`site_checks`] says what the nodes
//! request, and [`requests`] has the operator's transactions.
//!
//! The leader runs three loops: `renewals` with its `job`s and `order`s, `delivery`, and the
//! cleanup of `dns`. Only `acme` and `dns` reach outside the swarm.

#![forbid(unsafe_code)]

mod account;
mod acme;
mod adoption;
mod authority;
mod chain;
mod changes;
pub mod dashboards;
mod delivery;
mod dns;
mod error;
mod job;
pub mod listing;
pub mod networks;
mod obstacles;
mod order;
mod pem;
pub mod ports;
mod proxies;
mod readiness;
mod renewals;
pub mod requests;
mod reservations;
pub mod route_problems;
mod routers;
mod routes;
mod schedule;
pub mod simulated;
pub mod site_checks;
mod sites;
#[cfg(test)]
mod tests;
mod traefik;
mod transport;
mod wildcards;

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use futures::future::BoxFuture;
use skep_ca::Clock;
use skep_store::Store;

pub use self::{adoption::names_without_certificate, error::HttpsError, proxies::Nodes};

/// The parts that the loops and the service share. Cheap to clone.
#[derive(Clone)]
pub struct Https {
    pub store: Store,
    clock: Clock,
    proxies: Arc<proxies::Proxies>,
    authority: Arc<dyn authority::Authority>,
    dns: Arc<dyn dns::Dns>,
    dashboard_calls: Arc<dashboards::Calls>,
}

impl Https {
    pub fn new(store: Store, clock: Clock, nodes: Arc<dyn Nodes>) -> Https {
        Https {
            store,
            clock,
            proxies: Arc::new(proxies::Proxies::new(nodes)),
            authority: simulated::authority().unwrap_or_else(|| Arc::new(acme::Acme::default())),
            dns: Arc::new(dns::Network::default()),
            dashboard_calls: Arc::default(),
        }
    }

    /// Runs the leader's loops. Never returns; safe to drop: the next leader continues from the
    /// store.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(
                renewals::run(&self),
                delivery::run(&self),
                dns::cleanup::run(&self),
                readiness::run(&self)
            );
        })
    }

    /// Returns the current time in Unix seconds.
    pub fn now(&self) -> i64 {
        seconds(self.clock.now())
    }
}

/// Converts a time to Unix seconds.
pub fn seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().try_into().unwrap_or(i64::MAX)
}

fn time_text(seconds: i64) -> String {
    skep_proto::prost_types::Timestamp { seconds, nanos: 0 }.to_string()
}
