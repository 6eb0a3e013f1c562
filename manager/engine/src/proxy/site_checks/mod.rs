//! Requests each routed name through the proxy of this node, as a visitor does.
//!
//! `schedule` decides when, and which failures are reported; `request` makes one request, and
//! `certificate` judges the chain that it gets.

mod certificate;
mod request;
mod schedule;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use serde_json::Value;
use skep_proto::skep::{NodeReport, SiteCheck, SiteFailure};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use self::schedule::Schedule;
use crate::net_namespace;

/// Each open request has a thread.
const OPEN_REQUESTS_MAX: usize = 8;
/// Any long time will do: new work wakes the loop.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// The proxy through which the requests go.
#[derive(Clone)]
pub struct Target {
    /// The engine's description. It is kept, so that a request costs the engine nothing.
    pub container: Arc<Value>,
    /// The port for HTTPS within the container.
    pub port: u16,
}

#[derive(Default)]
pub struct SiteChecks {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    digest: Bytes,
    schedule: Schedule,
    target: Option<Target>,
}

impl SiteChecks {
    /// Whether the node has the checks with this digest.
    pub fn has(&self, digest: &[u8]) -> bool {
        self.state.lock().digest == digest
    }

    pub fn replace(&self, digest: Bytes, checks: Vec<SiteCheck>) {
        let mut state = self.state.lock();
        state.digest = digest;
        state.schedule.replace(checks, Instant::now());
        self.changed.notify_one();
    }

    /// Whether the requests go to this port of this container.
    pub fn has_target(&self, container_id: &str, port: u16) -> bool {
        let state = self.state.lock();
        let target = state.target.as_ref();
        target.is_some_and(|target| target.container["Id"] == container_id && target.port == port)
    }

    /// Without a target, nothing is requested or reported.
    pub fn set_target(&self, target: Option<Target>) {
        let mut state = self.state.lock();
        if state.target.is_some() || target.is_some() {
            state.target = target;
            state.schedule.restart(Instant::now());
            self.changed.notify_one();
        }
    }

    /// Keeps the failures in the node's report current. Never returns; safe to drop.
    pub async fn run(&self, report: watch::Sender<NodeReport>) {
        let mut open = FuturesUnordered::new();
        self.state.lock().schedule.restart(Instant::now());
        loop {
            let has_room = open.len() < OPEN_REQUESTS_MAX;
            let due_at = {
                let mut state = self.state.lock();
                let failures = state.schedule.failures();
                report.send_if_modified(|report| {
                    std::mem::replace(&mut report.site_failures, failures) != report.site_failures
                });
                match state.target.clone().filter(|_| has_room) {
                    Some(target) => {
                        let started = state.schedule.start(Instant::now());
                        open.extend(started.map(|check| visit(target, check)));
                        state.schedule.next_start()
                    }
                    None => None,
                }
            };
            tokio::select! {
                () = self.changed.notified() => {}
                () = sleep_until(due_at.unwrap_or_else(|| Instant::now() + IDLE_INTERVAL)) => {}
                Some((check, failure)) = open.next() => {
                    self.state.lock().schedule.finish(&check, failure, Instant::now());
                }
            }
        }
    }
}

async fn visit(target: Target, check: SiteCheck) -> (SiteCheck, Option<SiteFailure>) {
    let (port, asked) = (target.port, check.clone());
    let result = net_namespace::run(&target.container, move || request::failure(port, &asked));
    // A proxy that has stopped, or that cannot be entered, has a finding of its own.
    (check, result.await.ok().flatten())
}
