//! What the leader knows about the nodes with proxies, and the challenges that they must answer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use skep_objects::containers::{container_id, is_running, reporter};
use skep_proto::{
    skep::{CertificateSummary, ListCertificatesRequest, ProxyCommand},
    swarmkit::{Node, Service},
};
use tokio::{sync::watch, time::timeout};
use tonic::{Code, Status};

use crate::{
    Https, HttpsError,
    error::Result,
    listing,
    sites::{Sites, is_relevant},
};

/// A daemon that has restarted answers challenges again within this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The CA may ask any proxy. A node that is away for longer than this delays no order.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// A node needs 2 s to find that a task does not answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// The names whose ports one request checks.
const PROBES_MAX: usize = 32;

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
}

/// Answers by token.
pub type Challenges = BTreeMap<String, String>;

/// The outcome of the last delivery to a node.
#[derive(Clone, Default, PartialEq)]
pub struct Delivered {
    pub runs_proxy: bool,
    pub challenges: Challenges,
    pub problem: Option<String>,
}

pub struct Proxies {
    pub nodes: Arc<dyn Nodes>,
    /// How often a node gets its command although nothing has changed.
    pub repeat_interval: Duration,
    pub challenges: watch::Sender<Challenges>,
    /// By the ID of the daemon.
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
    /// Why proxies do not have the current file.
    pub fn delivery_problems(&self) -> Vec<String> {
        self.proxies.delivered.borrow().values().filter_map(|node| node.problem.clone()).collect()
    }

    /// The state of a service's names, for `skep service explain`.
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
        self.check_ports(&mut summaries).await;
        summaries
            .iter()
            .map(CertificateSummary::sentence)
            .chain(listing::conflicts(&view, service))
            .chain(self.delivery_problems())
            .collect()
    }

    /// Connects from a proxy to a task of each name, and adds what is wrong to its summary.
    pub async fn check_ports(&self, summaries: &mut [CertificateSummary]) {
        if summaries.is_empty() {
            return;
        }
        let view = self.store.view();
        let sites = Sites::of(&view);
        let checks = summaries.iter_mut().take(PROBES_MAX).map(|summary| async {
            let problem = self.port_problem(&sites, &summary.service_id, &summary.name).await;
            summary.route_problems.extend(problem);
        });
        join_all(checks).await;
    }

    async fn port_problem(
        &self,
        sites: &Sites<'_>,
        service_id: &str,
        name: &str,
    ) -> Option<String> {
        let routes = sites.routes(sites.tables.get_text::<Service>(service_id)?);
        let addr = *routes.iter().find(|(host, _)| host == name)?.1.first()?;
        let proxy = sites.proxy_tasks().find(|task| is_running(task))?;
        let command = ProxyCommand {
            container_ids: vec![container_id(proxy)?.to_owned()],
            probe_address: addr.to_string(),
            ..Default::default()
        };
        let daemon_id = reporter(sites.tables.get_text::<Node>(&proxy.node_id)?);
        let status =
            timeout(PROBE_TIMEOUT, self.proxies.nodes.proxy(daemon_id, command, Bytes::new()))
                .await
                .ok()?
                .err()?;
        (status.code() == Code::Aborted).then(|| {
            format!(
                "the proxy cannot connect to port {} of the service ({}); the program must \
                 listen on 0.0.0.0, and another port is written as skep.https={name}:PORT",
                addr.port(),
                status.message()
            )
        })
    }
}
