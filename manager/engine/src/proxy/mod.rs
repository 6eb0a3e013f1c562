//! The side of a node that runs a proxy. It touches only containers that mount the proxy's folder.

mod bridge;
mod challenges;
mod file;
mod host_ipv6;
mod late_networks;
mod site_checks;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde_json::Value;
use skep_client::containers::FrameReceiver;
use skep_docker_client::{Container, ContainerSummary, Engine, Mount};
use skep_host::spawn_blocking;
use skep_objects::https::{CHALLENGE_ADDRESS, PROXY_FOLDER, proxy::SERVICE};
use skep_proto::{
    ids::NetworkId,
    skep::{LateNetwork, NodeReport, ProxyCommand, SharedAddress},
};
use skep_work::Activity;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tracing::{debug, warn};

use self::{
    challenges::Challenges,
    file::ProxyFile,
    site_checks::{Ports, SiteChecks, Target},
};
use crate::{containers::checked_id, local_engine::unit, net_namespace, published_ports::Dockerd};

/// The most certificates that a swarm can have, with large keys.
const FILE_BYTES_MAX: usize = 64 << 20;
/// The timeout for a probe of a task. It is short, because tasks are on the local network.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader repeats its command every few seconds while the node has a proxy.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The machine may get IPv6 later, or the operator may remove an obstacle.
const BRIDGE_INTERVAL: Duration = Duration::from_secs(60);

pub struct Proxy {
    engine: Engine,
    file: Arc<ProxyFile>,
    challenges: Challenges,
    site_checks: SiteChecks,
    shared_address: watch::Sender<Option<SharedAddress>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The task that serves ACME challenges on the loopback address inside each proxy container, by
    /// container ID. Removing an entry aborts its task.
    listeners: BTreeMap<String, AbortOnDropHandle<()>>,
    last_command_at: Option<Instant>,
    /// The containers whose bridge was last checked, and when.
    bridged: Option<(Vec<String>, Instant)>,
    /// The networks of the last command that their containers are on.
    connected: Vec<LateNetwork>,
}

impl Proxy {
    pub fn new(engine: Engine, state_dir: &Path) -> Proxy {
        Proxy {
            engine,
            file: Arc::new(ProxyFile::new(state_dir)),
            challenges: Challenges::default(),
            site_checks: SiteChecks::default(),
            shared_address: watch::Sender::default(),
            state: Mutex::default(),
        }
    }

    /// Creates the folder, and removes the keys when no proxy needs them. Never returns.
    pub async fn run(&self) {
        if let Err(status) = self.with_file(ProxyFile::create_folder).await {
            warn!(error = status.message(), "no proxy can run on this node");
        }
        loop {
            sleep(IDLE_INTERVAL).await;
            let mut state = self.state.lock().await;
            if state.last_command_at.is_some_and(|at| at.elapsed() < IDLE_INTERVAL) {
                continue;
            }
            // Without a leader's commands, the names and their services may be outdated.
            self.site_checks.set_target(None);
            if self.file.exists() && self.is_unused(&state).await {
                state.listeners.clear();
                self.shared_address.send_replace(None);
                if let Err(error) = bridge::remove(&self.engine).await {
                    debug!(%error, "the proxy's bridge was not removed");
                }
                match self.with_file(ProxyFile::remove).await {
                    Ok(()) => Activity::ProxyKeyRemoval.succeeded(),
                    Err(status) => warn!(
                        failing = Activity::ProxyKeyRemoval.id(),
                        error = status.message(),
                        "cannot remove a file"
                    ),
                }
            }
        }
    }

    /// Reports the sites that fail through the proxy, and visitors who lose their address. Never
    /// returns.
    pub async fn check_sites(&self, report: watch::Sender<NodeReport>) {
        let mut addresses = self.shared_address.subscribe();
        addresses.mark_changed();
        let reporting = async {
            while addresses.changed().await.is_ok() {
                let shared = addresses.borrow_and_update().clone();
                report.send_modify(|report| report.proxy_shared_address = shared);
            }
        };
        tokio::join!(self.site_checks.run(report.clone()), reporting);
    }

    pub async fn answer(
        &self,
        command: ProxyCommand,
        mut input: FrameReceiver,
    ) -> Result<(), Status> {
        let ProxyCommand {
            file_digest,
            container_ids,
            challenges,
            probe_address,
            checks_digest,
            checks,
            checked_container_id,
            checked_port,
            checked_published_port,
            late_networks,
        } = command;
        if let (Ok(addr), Some(id)) = (probe_address.parse(), container_ids.first()) {
            return self.probe(id, addr).await;
        }
        let mut content = zeroize::Zeroizing::new(Vec::new());
        while let Some(data) = input.data().await? {
            content.extend_from_slice(&data);
            if content.len() > FILE_BYTES_MAX {
                return Err(Status::resource_exhausted("the proxy's file is too large"));
            }
        }
        let mut state = self.state.lock().await;
        state.last_command_at = Some(Instant::now());
        self.challenges.add(challenges);
        // A network comes before its routes. A failure does not delay the routes of other sites.
        let connected = self.connect_late_networks(&mut state, late_networks).await;

        // The file also comes when only the checks have changed. It is not written then.
        let update = move |file: &ProxyFile| -> std::io::Result<bool> {
            Ok(file.update(&file_digest, &[])? || file.update(&file_digest, &content)?)
        };
        if !self.with_file(update).await? {
            return Err(Status::not_found("the node has another file"));
        }
        if !self.site_checks.has(&checks_digest) {
            // An older leader has no checks.
            if checks.is_none() && !checks_digest.is_empty() {
                return Err(Status::not_found("the node has other checks"));
            }
            self.site_checks.replace(checks_digest, checks.unwrap_or_default().sites);
        }
        // The ports close for a moment, so this comes before the leader orders certificates.
        self.connect_bridge(&mut state, &container_ids).await;
        state.listeners.retain(|id, _| container_ids.contains(id));
        for id in container_ids {
            if !state.listeners.contains_key(&id) {
                state.listeners.insert(id.clone(), self.listen(&id).await?);
            }
        }
        let published = u16::try_from(checked_published_port).ok().filter(|port| *port != 0);
        let ports = u16::try_from(checked_port).ok().map(|inner| Ports { inner, published });
        self.check_through(&checked_container_id, ports).await?;
        connected
    }

    /// Connects the proxy containers to each of these networks once.
    async fn connect_late_networks(
        &self,
        state: &mut State,
        wanted: Vec<LateNetwork>,
    ) -> Result<(), Status> {
        state.connected.retain(|late| wanted.contains(late));
        let mut result = Ok(());
        for late in wanted {
            if state.connected.contains(&late) {
                continue;
            }
            match self.connect_late_network(&late).await {
                Ok(()) => state.connected.push(late),
                Err(cause) => {
                    result = Err(Status::failed_precondition(format!(
                        "cannot connect it to network {}: {}; restart it with 'skep service update --force {SERVICE}'",
                        late.network_id,
                        cause.message()
                    )));
                }
            }
        }
        result
    }

    async fn connect_late_network(&self, late: &LateNetwork) -> Result<(), Status> {
        if late.network_id.parse::<NetworkId>().is_err() {
            return Err(Status::invalid_argument("invalid ID of a network"));
        }
        let container = self.container(&late.container_id).await?;
        let connected = late_networks::connect(&self.engine, &container, late).await;
        connected.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Connects the proxy containers to the bridge. A failure is reported, and delays no route.
    async fn connect_bridge(&self, state: &mut State, ids: &[String]) {
        let last = state.bridged.as_ref();
        if last.is_some_and(|(known, at)| known == ids && at.elapsed() < BRIDGE_INTERVAL) {
            return;
        }
        let mut shared = None;
        for id in ids {
            let Ok(container) = self.container(id).await else { continue };
            let found = bridge::connect(&self.engine, &container).await;
            shared = shared.or(found);
        }
        self.shared_address.send_replace(shared);
        state.bridged = Some((ids.to_vec(), Instant::now()));
    }

    /// Sets the proxy for the checks of sites. The ID is empty if there is none.
    async fn check_through(&self, id: &str, ports: Option<Ports>) -> Result<(), Status> {
        match ports.filter(|_| !id.is_empty()) {
            Some(ports) if self.site_checks.has_target(id, ports) => {}
            Some(ports) => {
                let container = Arc::new(self.container(id).await?);
                let is_on_this_machine = matches!(spawn_blocking(Dockerd::find).await, Ok(Some(_)));
                self.site_checks.set_target(Some(Target { container, ports, is_on_this_machine }));
            }
            None => self.site_checks.set_target(None),
        }
        Ok(())
    }

    /// Starts listening on the loopback address inside the proxy's container. The host's firewall
    /// could block containers from a port on the host.
    async fn listen(&self, id: &str) -> Result<AbortOnDropHandle<()>, Status> {
        let container = self.container(id).await?;
        let path = mounted(&container);
        if !self.with_file(move |file| Ok(file.is_at(&path))).await? {
            // The leader repeats a command that has failed, so routes stay current meanwhile.
            self.with_file(move |file| file.copy_to_former(&mounted(&container))).await?;
            let advice = "restart it with 'skep service update --force'";
            let folder = self.file.folder();
            return Err(Status::failed_precondition(format!(
                "it has mounted another folder than {}; {advice}",
                folder.display()
            )));
        }
        let bound = net_namespace::run(&container, || TcpListener::bind(CHALLENGE_ADDRESS)).await?;
        let listener = bound.map_err(|error| {
            Status::failed_precondition(format!(
                "cannot listen on {CHALLENGE_ADDRESS} in its container: {error}"
            ))
        })?;
        listener.set_nonblocking(true)?;
        Ok(AbortOnDropHandle::new(tokio::spawn(
            self.challenges.clone().serve(listener.try_into()?),
        )))
    }

    async fn probe(&self, id: &str, addr: SocketAddr) -> Result<(), Status> {
        let connected = net_namespace::run(&self.container(id).await?, move || {
            TcpStream::connect_timeout(&addr, PROBE_TIMEOUT)
        })
        .await?;
        connected.map(drop).map_err(|error| Status::aborted(error.kind().to_string()))
    }

    async fn container(&self, id: &str) -> Result<Container, Status> {
        // A request would start an engine that the operator has stopped.
        if unit::is_stopped(self.engine.socket()).await {
            return Err(Status::unavailable("the Docker Engine is stopped"));
        }
        let container = self.engine.container(checked_id(id)?).await;
        let container = container.map_err(|error| Status::unavailable(error.to_string()))?;
        if proxy_mount(&container.mounts).is_none() {
            return Err(Status::permission_denied("the container is not a proxy"));
        }
        Ok(container)
    }

    /// Returns whether this machine has no proxy container. Stopped containers count until a leader
    /// has sent a command: after a reboot the proxy is stopped, and a stock or older leader would
    /// not send the file again.
    async fn is_unused(&self, state: &State) -> bool {
        if unit::is_stopped(self.engine.socket()).await {
            return false;
        }
        let is_proxy = |it: &ContainerSummary| {
            proxy_mount(&it.mounts).is_some()
                && (it.is_running() || state.last_command_at.is_none())
        };
        self.engine.containers(&Value::Null).await.is_ok_and(|all| !all.iter().any(is_proxy))
    }

    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ProxyFile) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let file = self.file.clone();
        let result =
            spawn_blocking(move || work(&file)).await.unwrap_or_else(|error| Err(error.into()));
        result.map_err(|error| {
            Status::internal(format!("cannot write to {}: {error}", self.file.folder().display()))
        })
    }
}

fn proxy_mount(mounts: &[Mount]) -> Option<&Mount> {
    mounts.iter().find(|mount| mount.source == Path::new(PROXY_FOLDER))
}

/// Returns the path, through `/proc`, at which this process sees the folder that a running proxy
/// has mounted.
fn mounted(container: &Container) -> PathBuf {
    let target = proxy_mount(&container.mounts).cloned().unwrap_or_default().destination;
    format!("/proc/{}/root{}", container.state.pid, target.display()).into()
}
