//! Requests each routed name through the proxy of this node, as a visitor does.
//!
//! `schedule` decides when, and which failures are reported; `request` makes one request, and
//! `certificate` judges the chain that it gets.
//!
//! A request goes to the machine's own address and the published port. If the proxy cannot be
//! reached there, the request starts in its container. If it is answered there, the fault is the
//! machine's and not the site's, and `published_port` reports it once for all names.

mod certificate;
mod published_port;
mod request;
mod schedule;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use skep_docker_client::Container;
use skep_host::spawn_blocking;
use skep_proto::skep::{NodeReport, SiteCheck, SiteFailure, site_failure::Fault};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use self::{
    published_port::{PublishedPort, Reached},
    schedule::Schedule,
};
use crate::{net_namespace, published_ports::Uplink};

/// The maximum number of concurrent requests, each of which takes a thread.
const OPEN_REQUESTS_MAX: usize = 8;
/// How long the loop sleeps when nothing is due. Any long time will do, because new work wakes it.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// The proxy through which the requests go.
#[derive(Clone)]
pub struct Target {
    /// The engine's description. It is kept, so that a request costs the engine nothing.
    pub container: Arc<Container>,
    pub ports: Ports,
    /// Whether the daemon has the engine's addresses. In a container, it may have its own.
    pub is_on_this_machine: bool,
}

/// The proxy's ports for HTTPS.
#[derive(Clone, Copy, PartialEq)]
pub struct Ports {
    /// The port on which the proxy listens inside its container.
    pub inner: u16,
    /// Older leaders do not send it.
    pub published: Option<u16>,
}

/// The result of one request.
struct Visit {
    check: SiteCheck,
    failure: Option<SiteFailure>,
    /// `None` if the request says nothing about the published port.
    reached: Option<Reached>,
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
    published_port: PublishedPort,
    target: Option<Target>,
}

impl SiteChecks {
    /// Returns whether the node's current list of site checks has this digest.
    pub fn has(&self, digest: &[u8]) -> bool {
        self.state.lock().digest == digest
    }

    pub fn replace(&self, digest: Bytes, checks: Vec<SiteCheck>) {
        let mut state = self.state.lock();
        state.digest = digest;
        // Without requests, nothing would end the failure.
        if checks.is_empty() {
            state.published_port.forget_failures();
        }
        state.schedule.replace(checks, Instant::now());
        self.changed.notify_one();
    }

    /// Returns whether the site checks are sent to these ports of this container.
    pub fn has_target(&self, container_id: &str, ports: Ports) -> bool {
        let state = self.state.lock();
        let target = state.target.as_ref();
        target.is_some_and(|target| target.container.id == container_id && target.ports == ports)
    }

    /// Sets the proxy to check. Without a target, nothing is requested or reported.
    pub fn set_target(&self, target: Option<Target>) {
        let mut state = self.state.lock();
        if state.target.is_some() || target.is_some() {
            state.target = target;
            state.published_port.forget_failures();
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

                // Copy the current results into the report.
                let failures = state.schedule.failures();
                report.send_if_modified(|report| {
                    std::mem::replace(&mut report.site_failures, failures) != report.site_failures
                });
                let answering = state.target.as_ref().map(|_| state.schedule.answering());
                report.send_if_modified(|report| {
                    let sites = &mut report.answering_sites;
                    std::mem::replace(sites, answering) != *sites
                });
                let silent = state.published_port.silent_address();
                let silent = silent.map(|addr| addr.to_string()).unwrap_or_default();
                report.send_if_modified(|report| {
                    let address = &mut report.silent_proxy_address;
                    std::mem::replace(address, silent) != *address
                });

                // Start the checks that are due.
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
                Some(Visit { check, failure, reached }) = open.next() => {
                    let mut state = self.state.lock();
                    state.schedule.finish(&check, failure, Instant::now());
                    if let Some(reached) = reached {
                        state.published_port.record(reached, Instant::now());
                    }
                }
            }
        }
    }
}

async fn visit(target: Target, check: SiteCheck) -> Visit {
    let published = target.ports.published.filter(|_| target.is_on_this_machine);
    let name = check.name.clone();
    let connect = move || {
        let port = published?;
        let addr = SocketAddr::from((Uplink::find()?.address, port));
        Some((addr, request::connect_published(addr, &name)))
    };
    let (addr, stream) = spawn_blocking(connect).await.ok().flatten().unzip();
    let stream = stream.flatten();
    let is_connected = stream.is_some();

    // Only the container can connect to the tasks of a protected route.
    let asked = check.clone();
    let request = move || request::failure(stream, target.ports.inner, &asked);
    let Ok(failure) = net_namespace::run(&target.container, request).await else {
        // A proxy that has stopped, or that cannot be entered, has a finding of its own.
        return Visit { check, failure: None, reached: None };
    };
    let is_answered = failure.as_ref().is_none_or(|failure| failure.fault() != Fault::NoAnswer);
    let reached = if is_connected {
        addr.map(Reached::At)
    } else {
        addr.filter(|_| is_answered).map(Reached::InsteadOf)
    };
    Visit { check, failure, reached }
}
