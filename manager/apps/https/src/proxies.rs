//! The leader's view of the nodes that run proxies, and the ACME challenges that they must answer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use skep_objects::{
    names::hostname,
    task::containers::{is_running, reporter},
};
use skep_proto::{
    skep::{CertificateSummary, ListCertificatesRequest, ProxyCommand},
    swarmkit::{Node, Service, Task},
};
use skep_store::Tables;
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tonic::Status;

use crate::{
    Https, HttpsError,
    delivery::file_digest,
    error::Result,
    listing, route_problems, routes,
    sites::{Sites, is_relevant},
    traefik,
};

/// The interval at which a daemon's command is repeated. A daemon that gets none for 30 s assumes
/// that there is no leader, and stops checking sites.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The CA may ask any proxy. A node that is away for longer than this delays no order.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for proxies to confirm a new file. A working proxy has it much sooner.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The daemons that are linked to this manager.
#[async_trait::async_trait]
pub trait Nodes: Send + Sync {
    /// Sends a command, with the proxy's file unless that is empty.
    async fn proxy(
        &self,
        daemon_id: &str,
        command: ProxyCommand,
        file: Bytes,
    ) -> std::result::Result<(), Status>;

    /// Streams the ID of each daemon whose link ends from now on, for example because it restarts.
    /// Some may be skipped if very many end at once.
    fn ended_links(&self) -> BoxStream<'static, Arc<str>> {
        stream::pending().boxed()
    }

    /// Returns the port of a task, if its node reports that the container exposes exactly one.
    async fn exposed_port(&self, _tables: &Tables, _task: &Task) -> Option<u16> {
        None
    }
}

/// Answers by token.
pub type Challenges = BTreeMap<String, String>;

/// The outcome of the last delivery to a node.
#[derive(Clone, Default, PartialEq)]
pub struct Delivered {
    pub runs_proxy: bool,
    /// The digest of the file that the node has confirmed.
    pub digest: Bytes,
    pub challenges: Challenges,
    pub problem: Option<String>,
}

/// Returns a problem for each running proxy that has none of the files with these `digests`. The
/// proxies are read from the store, because a new leader has no delivery results yet.
fn unconfirmed(
    sites: &Sites<'_>,
    delivered: &BTreeMap<String, Delivered>,
    digests: &[Bytes],
) -> Vec<String> {
    let running = sites.proxy_tasks().filter(|task| is_running(task));
    let nodes = running.filter_map(|task| sites.tables.get_text::<Node>(&task.node_id));
    let problem = |node: &Arc<Node>| {
        let last = delivered.get(reporter(node)).cloned().unwrap_or_default();
        let silence = || format!("the proxy on {} has not confirmed its routes", hostname(node));
        (!digests.contains(&last.digest)).then(|| last.problem.unwrap_or_else(silence))
    };
    nodes.filter_map(problem).collect()
}

pub struct Proxies {
    pub nodes: Arc<dyn Nodes>,
    /// The longest time after which a node gets its command although nothing has changed.
    pub repeat_interval: Duration,
    pub challenges: watch::Sender<Challenges>,
    /// The result of the delivery to each node, by the node ID of its daemon.
    pub delivered: watch::Sender<BTreeMap<String, Delivered>>,
}

/// The proxies answer the challenge until this is dropped.
pub struct Published<'p> {
    proxies: &'p Proxies,
    token: String,
}

impl Drop for Published<'_> {
    fn drop(&mut self) {
        self.proxies.challenges.send_modify(|all| {
            all.remove(&self.token);
        });
    }
}

impl Proxies {
    pub fn new(nodes: Arc<dyn Nodes>) -> Proxies {
        Proxies {
            nodes,
            repeat_interval: REPEAT_INTERVAL,
            challenges: Default::default(),
            delivered: Default::default(),
        }
    }

    pub fn add(&self, token: &str, answer: &str) -> Published<'_> {
        self.challenges.send_modify(|all| {
            all.insert(token.to_owned(), answer.to_owned());
        });
        Published { proxies: self, token: token.to_owned() }
    }

    /// Waits until all proxies have the challenge, or after a timeout at least one.
    pub async fn wait_for(&self, token: &str) -> Result<()> {
        let mut delivered = self.delivered.subscribe();
        let has_it = |node: &Delivered| node.challenges.contains_key(token);
        let everywhere = delivered.wait_for(|all| {
            all.values().any(has_it) && all.values().filter(|node| node.runs_proxy).all(has_it)
        });
        if timeout(DELIVERY_TIMEOUT, everywhere).await.is_ok() || self.any_has(token) {
            return Ok(());
        }
        Err(HttpsError::Unavailable("no proxy has received the challenge".into()))
    }

    pub fn any_has(&self, token: &str) -> bool {
        self.delivered.borrow().values().any(|node| node.challenges.contains_key(token))
    }
}

impl Https {
    /// Returns the reasons why proxies do not have the current file.
    pub fn delivery_problems(&self) -> Vec<String> {
        self.proxies.delivered.borrow().values().filter_map(|node| node.problem.clone()).collect()
    }

    /// Waits until each running proxy has the current file. Returns why some do not.
    pub async fn confirm_delivery(&self) -> Vec<String> {
        let mut delivered = self.proxies.delivered.subscribe();
        let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
        // Tasks may change meanwhile, and each file from now on is good enough.
        let mut digests = Vec::new();
        loop {
            let problems = {
                let view = self.store.view();
                let sites = Sites::of(&view);
                digests.push(file_digest(&traefik::file(&sites, self.now())));
                unconfirmed(&sites, &delivered.borrow_and_update(), &digests)
            };
            if problems.is_empty() || timeout_at(deadline, delivered.changed()).await.is_err() {
                return problems;
            }
        }
    }

    /// Describes the state of a service's host names, for `skep service explain`.
    pub async fn explain(&self, service_id: &str) -> Vec<String> {
        let view = self.store.view();
        let Some(service) =
            view.get_text::<Service>(service_id).filter(|service| is_relevant(service))
        else {
            return Vec::new();
        };
        let request =
            ListCertificatesRequest { service_id: service.id.clone(), ..Default::default() };
        let mut summaries = listing::list(&view, &request, self.now());
        let ((), ports) =
            tokio::join!(self.check_ports(&mut summaries), self.check_path_ports(&request));
        let routes = route_problems::warnings(&view, &request).into_iter().chain(ports);
        summaries
            .iter()
            .map(CertificateSummary::sentence)
            .chain(service.spec.as_ref().and_then(routes::protection_text))
            .chain(listing::conflicts(&view, service))
            .chain(routes.map(|warning| warning.text))
            .chain(self.delivery_problems())
            .collect()
    }
}
