//! The leader's loop that keeps the file of each proxy current. A slow node delays no other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use futures::StreamExt as _;
use prost::Message as _;
use skep_objects::{
    names::hostname,
    task::containers::{container_id, is_running, reporter},
};
use skep_proto::{
    skep::{LateNetwork, ProxyCommand, SiteChecks},
    swarmkit::{Node, PortConfig},
};
use skep_records::ReadError;
use skep_store::{Kind, Selector, Tables};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tonic::{Code, Status};

use crate::{
    Https, changes,
    networks::late_networks,
    proxies::{Challenges, Delivered, Proxies},
    reservations::{Reservations, Routed},
    sites::Sites,
    traefik,
};

/// The backoff after a failed delivery. It is short, because a node that is back gets new routes
/// only at the next retry.
const BACKOFF: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(2));
/// The initial interval between commands after a new file. It doubles from there, so that a late
/// write by the previous leader is soon replaced.
const REPEAT_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// The timeout of a call to a daemon. It is enough for the largest file on a slow link.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The clock may be set while the loop waits for the next expiry.
const WAIT_SECONDS_MAX: i64 = 3600;

/// The proxy file and the site checks that the nodes should have.
#[derive(Default)]
struct Plan {
    file: Bytes,
    digest: Bytes,
    checks: SiteChecks,
    checks_digest: Bytes,
    /// The error that prevents a new file from being built, so that nodes keep their current one.
    obstacle: Option<ReadError>,
    /// The nodes to deliver to, each with its proxy containers, by the node ID of its daemon.
    nodes: BTreeMap<String, ProxyNode>,
    /// The services whose tasks it was made from.
    service_ids: BTreeSet<String>,
    /// The time until a certificate expires, which can change the file.
    valid_for: Duration,
    routed: Routed,
    /// The daemons whose nodes have a proxy, also if they are down.
    daemon_ids: BTreeSet<String>,
}

#[derive(Default)]
struct ProxyNode {
    hostname: String,
    container_ids: Vec<String>,
    late_networks: Vec<LateNetwork>,
    /// The container through which the node checks the sites, and its port.
    checked: Option<(String, PortConfig)>,
}

pub async fn run(https: &Https) {
    let plans = watch::Sender::default();
    https.proxies.delivered.send_replace(BTreeMap::new());
    let daemon_ids = Sites::of(&https.store.view()).proxy_daemon_ids();
    let reservations = Arc::new(Reservations::new(https.store.clone(), daemon_ids));
    tokio::join!(
        make_plans(https, &plans, &reservations),
        deliver_plans(&https.proxies, plans.subscribe(), &reservations),
        reservations.run()
    );
}

async fn make_plans(https: &Https, plans: &watch::Sender<Arc<Plan>>, reservations: &Reservations) {
    loop {
        if plans.borrow().nodes.is_empty() {
            wait_for_proxy(https).await;
        }
        let (view, watcher) = https.store.watch(Selector::kinds(&[
            Kind::Service,
            Kind::Task,
            Kind::Node,
            Kind::Resource,
            Kind::Secret,
        ]));
        let (began, now) = (Instant::now(), https.now());
        let plan =
            Arc::new(skep_host::spawn_blocking(move || plan(&view, now)).await.unwrap_or_default());
        reservations.set_daemons(&plan.daemon_ids, |id| plan.nodes.contains_key(id)).await;
        plans.send_replace(plan.clone());
        https.proxies.delivered.send_modify(|all| {
            all.retain(|id, _| plan.nodes.contains_key(id));
            for (id, node) in &plan.nodes {
                all.entry(id.clone()).or_default().runs_proxy = !node.container_ids.is_empty();
            }
        });
        changes::pause(began).await;
        let _ = timeout(plan.valid_for, changes::next(watcher, &plan.service_ids)).await;
    }
}

async fn deliver_plans(
    proxies: &Arc<Proxies>,
    mut plans: watch::Receiver<Arc<Plan>>,
    reservations: &Arc<Reservations>,
) {
    let mut workers = Workers::new(Activity::ProxyUpdates, BACKOFF);
    let mut challenges = proxies.challenges.subscribe();
    let mut ended_links = proxies.nodes.ended_links();
    let worker_plans = plans.clone();
    let wake = |workers: &mut Workers<_, _>, id: &String, node: &ProxyNode| {
        workers.wake(id.clone(), |_| Delivery {
            proxies: proxies.clone(),
            plans: worker_plans.clone(),
            reservations: reservations.clone(),
            id: id.clone(),
            hostname: node.hostname.clone(),
            repeat_interval: REPEAT_INTERVAL_MIN,
        });
    };
    loop {
        tokio::select! {
            Ok(()) = plans.changed() => {}
            Ok(()) = challenges.changed() => {}
            // A daemon that restarts forgets the challenges. The pass is repeated until it is back.
            Some(id) = ended_links.next() => {
                if let Some((id, node)) = plans.borrow().nodes.get_key_value(&*id) {
                    wake(&mut workers, id, node);
                }
                continue;
            }
            _ = workers.next_ended() => continue,
        }
        let plan = plans.borrow_and_update().clone();
        workers.retain(|id| plan.nodes.contains_key(id));
        for (id, node) in &plan.nodes {
            wake(&mut workers, id, node);
        }
    }
}

/// Waits until a proxy service exists, so that a swarm without one avoids the cost of watching
/// tasks.
async fn wait_for_proxy(https: &Https) {
    loop {
        let ((view, watcher), began) =
            (https.store.watch(Selector::kinds(&[Kind::Service])), Instant::now());
        if !Sites::of(&view).proxies.is_empty() {
            return;
        }
        drop(view);
        changes::pause(began).await;
        changes::next(watcher, &BTreeSet::new()).await;
    }
}

fn plan(tables: &Tables, now: i64) -> Plan {
    let sites = Sites::of(tables);
    let mut nodes = BTreeMap::<String, ProxyNode>::new();
    for task in sites.proxy_tasks() {
        let Some(node) = tables.get_text::<Node>(&task.node_id) else { continue };
        let entry = nodes.entry(reporter(node).to_owned()).or_default();
        entry.hostname = hostname(node).to_owned();
        if let Some(id) = container_id(task).filter(|_| is_running(task)) {
            entry.container_ids.push(id.to_owned());
            entry.late_networks.extend(late_networks(tables, task, id));
        }
        if entry.checked.is_none() {
            entry.checked = container_id(task).map(str::to_owned).zip(sites.checked_port(task));
        }
    }
    let checks = SiteChecks { sites: sites.checks(now) };
    let file = traefik::file(&sites, now);
    let left =
        sites.records.values().filter_map(|record| Some(record.issued.as_ref()?.not_after - now));
    let seconds = left.filter(|left| *left > 0).fold(WAIT_SECONDS_MAX, i64::min);
    Plan {
        valid_for: Duration::from_secs(seconds.unsigned_abs()),
        digest: file_digest(&file),
        file: file.into(),
        checks_digest: digest(&SHA256, &checks.encode_to_vec()).as_ref().to_vec().into(),
        checks,
        // The file would lack a certificate that the proxies are serving.
        obstacle: sites.unreadable.first().cloned(),
        nodes,
        routed: Routed::new(sites.routed_tasks()),
        daemon_ids: sites.proxy_daemon_ids(),
        service_ids: sites.services.iter().map(|service| service.id.clone()).collect(),
    }
}

pub fn file_digest(file: &[u8]) -> Bytes {
    digest(&SHA256, file).as_ref().to_vec().into()
}

/// Keeps the file and the challenges of one daemon current.
struct Delivery {
    proxies: Arc<Proxies>,
    plans: watch::Receiver<Arc<Plan>>,
    reservations: Arc<Reservations>,
    id: String,
    hostname: String,
    /// The time from the last command to its repetition.
    repeat_interval: Duration,
}

impl Worker for Delivery {
    fn subject(&self) -> String {
        self.hostname.clone()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        let Delivery { proxies, plans, id, .. } = &*self;
        let mut plan = plans.borrow().clone();
        let challenges = proxies.challenges.borrow().clone();
        let sent = timeout(CALL_TIMEOUT, self.send(&mut plan, &challenges)).await;
        let Some(node) = plan.nodes.get(id) else { return Ok(Next::Gone) };

        let error = sent.unwrap_or_else(|_| Err(Status::unavailable("timeout"))).err();
        let problem = error.map(|status| {
            format!(
                "the proxy on {} may get no new routes and certificates: {}",
                node.hostname,
                status.message()
            )
        });

        // Publish what this node has confirmed.
        let runs_proxy = !node.container_ids.is_empty();
        let challenges =
            if runs_proxy && problem.is_none() { challenges } else { Challenges::new() };
        let outcome = Delivered {
            runs_proxy,
            digest: if problem.is_none() { plan.digest.clone() } else { Bytes::new() },
            challenges,
            problem: problem.clone(),
        };
        let has_changed = proxies.delivered.send_if_modified(|all| {
            all.get_mut(id).is_some_and(|last| std::mem::replace(last, outcome) != *last)
        });
        if let Some(problem) = problem {
            return Err(Failure::new("cannot update a proxy", problem));
        }

        // Repeat soon after a change, and back off while nothing changes.
        self.repeat_interval = if has_changed {
            REPEAT_INTERVAL_MIN
        } else {
            proxies.repeat_interval.min(2 * self.repeat_interval)
        };
        Ok(Next::At(Instant::now() + self.repeat_interval))
    }
}

impl Delivery {
    /// Asks whether the daemon has the file of `plan`. If not, it gets that of the newest plan.
    async fn send(&self, plan: &mut Arc<Plan>, challenges: &Challenges) -> Result<(), Status> {
        let Delivery { proxies, plans, reservations, id, .. } = self;
        let Some(probe) = command(plan, id, challenges)? else { return Ok(()) };
        let mut answer = proxies.nodes.proxy(id, probe, Bytes::new()).await;
        if answer.as_ref().is_err_and(|status| status.code() == Code::NotFound) {
            *plan = plans.borrow().clone();
            let Some(command) = command(plan, id, challenges)? else { return Ok(()) };
            let command = ProxyCommand { checks: Some(plan.checks.clone()), ..command };
            reservations.reserve(id, &plan.routed).await?;
            answer = proxies.nodes.proxy(id, command, plan.file.clone()).await;
        }
        // A node that fails with this code has written the file, and found a fault of its proxy.
        if answer.as_ref().err().is_none_or(|status| status.code() == Code::FailedPrecondition) {
            reservations.confirm(id, &plan.routed).await;
        } else {
            reservations.mark_stale(id).await;
        }
        answer
    }
}

/// Builds the command for a daemon. Returns `None` if the daemon no longer has a proxy.
fn command(plan: &Plan, id: &str, challenges: &Challenges) -> Result<Option<ProxyCommand>, Status> {
    if let Some(error) = &plan.obstacle {
        return Err(Status::failed_precondition(error.to_string()));
    }
    let Some(node) = plan.nodes.get(id) else { return Ok(None) };
    let (checked_container_id, port) = node.checked.clone().unwrap_or_default();
    Ok(Some(ProxyCommand {
        file_digest: plan.digest.clone(),
        container_ids: node.container_ids.clone(),
        challenges: challenges.clone(),
        probe_address: String::new(),
        checks_digest: plan.checks_digest.clone(),
        checks: None,
        checked_container_id,
        checked_port: port.target_port,
        checked_published_port: port.published_port,
        late_networks: node.late_networks.clone(),
    }))
}
