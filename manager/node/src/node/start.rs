//! Starting a node: it creates a cluster, joins one, or continues with its state folder.

use std::{
    error::Error as _,
    net::{Ipv6Addr, SocketAddr},
    sync::Arc,
    time::{Duration, SystemTime},
};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_agent::{Remote as KnownManager, Remotes, remembered};
use skep_api::ChannelPool;
use skep_ca::{
    Clock, Credentials, Identity, JoinToken, Kek, KeyFile, NodeKey, Role, RootCa, SecurityConfig,
    UnlockKey,
    enroll::{self, EnrollError},
    files::RootFileError,
    key_file::{KeyFileError, KeyFileState},
    root::RootError,
};
use skep_objects::cluster::DEFAULT_DATA_PATH_PORT;
use skep_proto::{
    ids::{ClusterId, NodeId},
    swarmkit::{self, JoinTokens, RemoveNodeRequest},
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tracing::{info, warn};

use super::{
    JoinPlan, NewClusterOptions, Node, NodeError, NodeExit, NodeFiles, StartMode,
    error::chain,
    is_specific,
    leader_control::leader_control,
    manager::ManagerStart,
    port::PortBinder,
    restore::{RestorePlan, write_state},
    supervise::{self, FirstManager, Parts},
};
use crate::{
    address::default_route,
    config::{Address, Config, host_and_port},
    leader::defaults::ClusterSeed,
};

/// How long a first certificate may take: the CA signs within moments, an external one may be slow.
const ENROLL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a joined node waits for its first session before it continues in the background
/// (Docker's value).
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for undoing a failed join.
const UNDO_TIMEOUT: Duration = Duration::from_secs(10);

/// The task behind a [`Node`].
pub struct NodeTask {
    task: JoinHandle<NodeExit>,
    stop: CancellationToken,
}

impl NodeTask {
    /// Resolves when the node has ended. Safe to drop and call again until it resolved.
    pub async fn ended(&mut self) -> NodeExit {
        match (&mut self.task).await {
            Ok(exit) => exit,
            Err(error) => NodeExit::Failed { error: format!("the node's task failed: {error}") },
        }
    }

    /// Asks it to stop, handing leadership over.
    pub fn stop(&self) {
        self.stop.cancel();
    }
}

impl Drop for NodeTask {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Node {
    /// Starts a node. When this returns, the first manager of a cluster has written the initial
    /// objects, and a joining manager has received the cluster's objects. After an error the state
    /// folder still has what was written, for the caller to delete. The join is undone in the
    /// cluster if a manager can be reached.
    pub async fn start(
        config: &Config,
        files: NodeFiles,
        clock: Clock,
        mode: StartMode,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let entry = NodeStarter { config, files, clock };
        match mode {
            StartMode::NewCluster(options) => entry.found(options).await,
            StartMode::Join(plan) => entry.join(plan).await,
            StartMode::Restore(plan) => entry.restore(*plan).await,
            StartMode::Resume { unlock_key, force_new_cluster } => {
                entry.resume(unlock_key, force_new_cluster).await
            }
        }
    }
}

struct NodeStarter<'a> {
    config: &'a Config,
    files: NodeFiles,
    clock: Clock,
}

impl NodeStarter<'_> {
    async fn found(self, options: NewClusterOptions) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let advertise_ip = self.advertise_ip(None).await?;
        let now = self.clock.now();
        let root = RootCa::generate(now).map_err(|error| identity_error(&error))?;
        let cluster_id = ClusterId::random(&mut StdRng::from_os_rng());
        let Issued { identity, credentials } =
            issue(&root, cluster_id, options.node_cert_expiry, now)?;
        let unlock_key = options.autolock.then(UnlockKey::generate);
        let configured = self.config.advertise.as_ref().map(|addr| addr.host.as_str());
        let advertised =
            advertise_ip.as_deref().or(configured).map(|it| it.trim_matches(['[', ']']));
        let data_path_ip = options.data_path_ip.or_else(|| advertised?.parse().ok());
        let seed = ClusterSeed {
            cluster_id: identity.cluster_id,
            root_ca: wire_root(&root)?,
            unlock_key: unlock_key.as_ref().map(|key| key.raw().expose().to_vec().into()),
            default_address_pool: options.address_pools(),
            subnet_size: options.subnet_size,
            data_path_port: match options.data_path_port {
                0 => DEFAULT_DATA_PATH_PORT,
                port => port,
            },
            encrypts_networks: data_path_ip.is_some_and(skep_objects::encryption::is_public),
            node_cert_expiry: options.node_cert_expiry,
            heartbeat_period: options.heartbeat_period,
            snapshot_interval: options.snapshot_interval,
            swarmkit_compatible: options.swarmkit_compatible,
        };
        let security = SecurityConfig::new(
            root.clone().without_signer(),
            credentials.clone(),
            self.clock.clone(),
        )
        .map_err(|error| identity_error(&error))?;
        let remote = self.port_binder(&security).for_init().await?;
        let advertise = self.advertise(advertise_ip, remote.addr);
        let kek = Kek { key: unlock_key, version: 0 };
        let key_file = self.write(&root, credentials, kek).await?;
        info!(cluster = %identity.cluster_id, node = %identity.node_id, "initializing a new swarm");
        let first =
            FirstManager { start: ManagerStart::Found(Box::new(seed)), remote: Some(remote) };
        self.run(security, key_file, Vec::new(), advertise, Some(first)).await
    }

    async fn restore(self, plan: RestorePlan) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let host = self.advertise_ip(None).await?;
        let unlock_key = write_state(plan, host, self.config, &self.files, &self.clock).await?;
        let (node, mut task) = self.resume(unlock_key, false).await?;
        let leads = match node.manager() {
            Some(manager) => manager.read_barrier().await,
            None => Err(NodeError::NotManager),
        };
        if let Err(error) = leads {
            task.stop();
            task.ended().await;
            return Err(error);
        }
        Ok((node, task))
    }

    async fn join(self, plan: JoinPlan) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let JoinPlan { remotes, token } = plan;
        let managers = enroll::Remotes::new(remotes.clone());
        let root = enroll::download_root(&managers, Some(token.root()), &self.clock)
            .await
            .map_err(|error| join_error(&remotes, Code::InvalidArgument, &error))?;
        let enrolling =
            enroll::join(&managers, &root, &token, self.config.availability, &self.clock);
        let enrolled = tokio::time::timeout(ENROLL_TIMEOUT, enrolling)
            .await
            .map_err(|_| NodeError::TimedOut {
                what: "the issue of a certificate",
                seconds: ENROLL_TIMEOUT.as_secs(),
                hint: "see the managers' logs: the swarm may be without a leader",
            })?
            .map_err(|error| enroll_error(&remotes, error))?;
        let security =
            SecurityConfig::new(root.clone(), enrolled.credentials.clone(), self.clock.clone())
                .map_err(|error| NodeError::Identity(error.to_string()))?;
        let identity = security.identity();
        info!(node = %identity.node_id, role = identity.role.organizational_unit(), "the swarm issued a certificate");
        let undo = Undo { security: security.clone(), remotes: remotes.clone() };
        let entered = self.enter_joined(root, enrolled, security, remotes).await;
        if entered.is_err() && identity.role == Role::Manager {
            undo.run().await;
        }
        entered
    }

    async fn enter_joined(
        self,
        root: RootCa,
        enrolled: enroll::Enrolled,
        security: SecurityConfig,
        remotes: Vec<String>,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let known: Vec<_> = remotes
            .iter()
            .map(|addr| KnownManager { node_id: String::new(), addr: addr.clone() })
            .collect();
        let is_manager = security.identity().role == Role::Manager;
        let (first, advertise) = if is_manager {
            let ip = self.advertise_ip(remotes.first().map(String::as_str)).await?;
            let remote = self.port_binder(&security).for_join().await?;
            let advertise = self.advertise(ip, remote.addr);
            (
                Some(FirstManager { start: ManagerStart::Join(remotes), remote: Some(remote) }),
                advertise,
            )
        } else {
            (None, String::new())
        };
        let key_file = self.write(&root, enrolled.credentials, enrolled.kek).await?;
        // If the daemon is stopped while it joins, its next start needs the managers.
        let (path, remembered) = (self.files.remotes(), known.clone());
        blocking(move || {
            remembered::save(&path, &remembered).map_err(|error| NodeError::Files {
                path: path.display().to_string(),
                reason: error.to_string(),
            })
        })
        .await?;
        let (node, task) = self.run(security, key_file, known, advertise, first).await?;
        if !is_manager {
            node.wait_for_session(SESSION_TIMEOUT).await;
        }
        Ok((node, task))
    }

    async fn resume(
        self,
        unlock_key: Option<UnlockKey>,
        force_new_cluster: bool,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        // A worker binds nothing itself, but its engine would listen on all addresses.
        if self.config.listen.is_none() {
            self.files.check_listen_ip()?;
        }
        let folder = self.files.certificates();
        let now = self.clock.now();
        let opened = blocking(move || {
            let root = folder.read_root(now).map_err(root_error)?;
            let opened = match KeyFile::open(&folder).map_err(key_file_error)? {
                KeyFileState::Locked(locked) => match unlock_key {
                    Some(key) => match locked.unlock(&key) {
                        Ok(file) => file,
                        Err(KeyFileError::InvalidKey) => return Err(NodeError::Locked),
                        Err(error) => return Err(key_file_error(error)),
                    },
                    None => return Err(NodeError::Locked),
                },
                KeyFileState::Open(file) => file,
                KeyFileState::Absent => {
                    return Err(NodeError::Files {
                        path: folder.key().display().to_string(),
                        reason: "the node's key is missing: restore it, or `skep swarm leave --force` and join again"
                            .to_owned(),
                    });
                }
            };
            Ok((root, opened))
        })
        .await?;
        let (root, key_file) = opened;
        let root = root.ok_or_else(|| NodeError::Files {
            path: self.files.certificates().root().display().to_string(),
            reason: "the swarm's root CA is missing: restore it from another node".to_owned(),
        })?;
        let security = SecurityConfig::new(root, key_file.credentials(), self.clock.clone())
            .map_err(|error| NodeError::Identity(error.to_string()))?;
        let identity = security.identity();
        let known = self.known_managers(identity.role)?;
        info!(cluster = %identity.cluster_id, node = %identity.node_id,
            role = identity.role.organizational_unit(), "resuming as a node of the swarm");

        if force_new_cluster && identity.role == Role::Manager {
            // The operator has decided that this machine is a swarm of its own.
            self.files.write_original(None)?;
        } else if let Some(original) = supervise::original_among(&security, &known).await {
            warn!(original, "another machine has the identity of this node; see 'skep status'");
            self.files.write_original(Some(&original))?;
        }
        let is_clone = self.files.read_original().is_some();

        let (first, advertise) = if identity.role == Role::Manager && !is_clone {
            let own = known.iter().find(|known| known.node_id == identity.node_id.as_str());
            let own = own
                .filter(|known| is_specific(&known.addr))
                .and_then(|known| host_and_port(&known.addr).ok());
            let moved = self.files.read_address().filter(|record| record.overrides_group);
            let moved_to =
                moved.map(|record| record.ip).filter(|_| self.config.advertise.is_none());
            // The only member of a new group has no leader that could fill in its host.
            let towards = known.first().filter(|_| own.is_some() || !force_new_cluster);
            let ip = self.advertise_ip(towards.map(|known| known.addr.as_str())).await?;
            let (remote, has_changed) =
                self.port_binder(&security).for_restart(own.as_ref()).await?;
            let advertise = self.advertise(ip, remote.addr);
            let advertise = match (moved_to, own) {
                (Some(ip), own) => {
                    let port = own.and_then(|addr| addr.port).filter(|_| !has_changed);
                    SocketAddr::new(ip, port.unwrap_or(remote.addr.port())).to_string()
                }
                // Only an address with a specific host is announced to the group.
                (None, Some(own))
                    if (has_changed || force_new_cluster) && !is_specific(&advertise) =>
                {
                    Address { port: None, ..own }.with_default_port(remote.addr.port())
                }
                _ => advertise,
            };
            let start = if force_new_cluster {
                ManagerStart::ForceNewCluster
            } else {
                ManagerStart::Restart
            };
            (Some(FirstManager { start, remote: Some(remote) }), advertise)
        } else if force_new_cluster {
            return Err(NodeError::NotManager);
        } else {
            (None, String::new())
        };
        self.run(security, key_file, known, advertise, first).await
    }

    /// The managers that the node remembers. A manager can do without, since its log names them; a
    /// worker would never find its swarm again.
    fn known_managers(&self, role: Role) -> Result<Vec<KnownManager>, NodeError> {
        let path = self.files.remotes();
        let what = match (remembered::load(&path), role) {
            (Ok(known), Role::Worker) if known.is_empty() => "it names none".to_owned(),
            (Ok(known), _) => return Ok(known),
            (Err(error), Role::Manager) => {
                warn!(%error, "the list of known managers cannot be read; the node continues without it");
                return Ok(Vec::new());
            }
            (Err(error), Role::Worker) => {
                error.source().map_or_else(|| error.to_string(), ToString::to_string)
            }
        };
        Err(NodeError::Files {
            path: path.display().to_string(),
            reason: format!(
                "this worker does not know the addresses of its managers ({what}): write \
                 [{{\"node_id\":\"\",\"addr\":\"HOST:2377\"}}] into the file, or `skep swarm leave --force` and join again"
            ),
        })
    }

    /// Writes root, certificate and key, with keys for a raft log.
    async fn write(
        &self,
        root: &RootCa,
        credentials: Credentials,
        kek: Kek,
    ) -> Result<KeyFile, NodeError> {
        // A clone may have lost power while it deleted its former identity.
        self.files.write_original(None)?;
        let folder = self.files.certificates();
        let root = root.clone();
        blocking(move || {
            folder.write_root(&root).map_err(|error| NodeError::Identity(chain(&error)))?;
            KeyFile::create(&folder, credentials, kek).map_err(key_file_error)
        })
        .await
    }

    async fn run(
        self,
        security: SecurityConfig,
        key_file: KeyFile,
        known: Vec<KnownManager>,
        advertise: String,
        first: Option<FirstManager>,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let parts = Parts {
            config: self.config.clone(),
            files: self.files,
            clock: self.clock,
            security,
            key_file,
            remotes: Arc::new(Remotes::new(known, rand::random())),
            advertise,
        };
        let stop = CancellationToken::new();
        let (node, task) = supervise::start(parts, first, stop.clone()).await?;
        Ok((node, NodeTask { task, stop }))
    }

    /// The advertised host; `None` if it is configured.
    async fn advertise_ip(&self, towards: Option<&str>) -> Result<Option<String>, NodeError> {
        let listen = self.config.listen_ip();
        if self.config.advertise.is_some() {
            return Ok(None);
        }
        if !listen.is_unspecified() {
            return Ok(Some(host(listen)));
        }
        // A joiner lets the leader take the address that its request comes from.
        if towards.is_some() {
            return Ok(Some(host(listen)));
        }
        let mut route = default_route(listen).await;
        if route.is_err() {
            // The manager listens on both families, and the machine may have only IPv6.
            route = default_route(Ipv6Addr::UNSPECIFIED.into()).await.or(route);
        }
        match route {
            Ok(ip) => Ok(Some(host(ip))),
            Err(error) => Err(NodeError::Advertise {
                reason: format!("the machine has no default route: {error}"),
            }),
        }
    }

    fn port_binder<'a>(&'a self, security: &'a SecurityConfig) -> PortBinder<'a> {
        PortBinder { config: self.config, files: &self.files, security }
    }

    fn advertise(&self, ip: Option<String>, listen: SocketAddr) -> String {
        let port = listen.port();
        match (&self.config.advertise, ip) {
            (Some(advertise), _) => advertise.with_default_port(port),
            (None, Some(ip)) => format!("{ip}:{port}"),
            (None, None) => listen.to_string(),
        }
    }
}

/// The identity of a manager that no other one admits.
pub struct Issued {
    pub identity: Identity,
    pub credentials: Credentials,
}

/// Issues a certificate for a new manager, with the root's own key.
pub fn issue(
    root: &RootCa,
    cluster_id: ClusterId,
    lifetime: Duration,
    now: SystemTime,
) -> Result<Issued, NodeError> {
    let node_id = NodeId::random(&mut StdRng::from_os_rng());
    let identity = Identity { node_id, role: Role::Manager, cluster_id };
    let key = NodeKey::generate().map_err(|error| identity_error(&error))?;
    let csr = key.request().map_err(|error| identity_error(&error))?;
    let chain =
        root.issue(&csr, identity, lifetime, now).map_err(|error| identity_error(&error))?;
    let credentials = Credentials::new(chain, key).map_err(|error| identity_error(&error))?;
    Ok(Issued { identity, credentials })
}

fn identity_error(error: &dyn std::error::Error) -> NodeError {
    NodeError::Identity(error.to_string())
}

fn host(ip: std::net::IpAddr) -> String {
    match ip {
        std::net::IpAddr::V4(ip) => ip.to_string(),
        std::net::IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

fn root_error(error: RootFileError) -> NodeError {
    match error {
        RootFileError::Root { source: RootError::NotValidNow(_), .. } => {
            NodeError::RootNotValidNow(chain(&error))
        }
        _ => NodeError::Identity(chain(&error)),
    }
}

fn key_file_error(error: KeyFileError) -> NodeError {
    NodeError::Identity(chain(&error))
}

async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, NodeError> + Send + 'static,
) -> Result<R, NodeError> {
    match skep_host::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => Err(NodeError::Ended(error.to_string())),
    }
}

/// The authority as the cluster object holds it.
fn wire_root(root: &RootCa) -> Result<swarmkit::RootCa, NodeError> {
    let signer = root
        .signer()
        .ok_or_else(|| NodeError::Identity("a new root CA came without its key".to_owned()))?;
    let token = || JoinToken::generate(root.digest(), false).expose().to_owned();
    Ok(swarmkit::RootCa {
        ca_key: signer.key().to_pem().to_vec().into(),
        ca_cert: root.pem().clone(),
        ca_cert_hash: root.digest().to_string(),
        join_tokens: Some(JoinTokens { worker: token(), manager: token() }),
        root_rotation: None,
        last_forced_rotation: 0,
    })
}

fn join_error(
    remotes: &[String],
    code: Code,
    error: &(dyn std::error::Error + 'static),
) -> NodeError {
    NodeError::Join { code, message: format!("{}: {}", remotes.join(", "), chain(error)) }
}

fn enroll_error(remotes: &[String], error: EnrollError) -> NodeError {
    let code = match &error {
        EnrollError::Refused(status) | EnrollError::UnlockKey(status) => status.code(),
        EnrollError::Connect(_) => Code::Unavailable,
        _ => Code::FailedPrecondition,
    };
    join_error(remotes, code, &error)
}

/// Undoes a failed join: removes the node object that was created with the certificate.
struct Undo {
    security: SecurityConfig,
    remotes: Vec<String>,
}

impl Undo {
    async fn run(self) {
        let node_id = self.security.identity().node_id.to_string();
        let removing = async {
            let pool = ChannelPool::new(Arc::new(self.security.clone()));
            for addr in &self.remotes {
                let Ok((mut leader, _)) = leader_control(&pool, addr).await else { continue };
                let request = RemoveNodeRequest { node_id: node_id.clone(), force: true };
                match leader.remove_node(request).await {
                    Ok(_) => return true,
                    Err(status) => {
                        tracing::debug!(addr, %status, "undoing the failed join failed")
                    }
                }
            }
            false
        };
        match tokio::time::timeout(UNDO_TIMEOUT, removing).await {
            Ok(true) => info!(node = %node_id, "failed join undone"),
            _ => warn!(
                node = %node_id,
                "cannot undo the failed join: remove the node with `skep node rm --force` on a manager"
            ),
        }
    }
}
