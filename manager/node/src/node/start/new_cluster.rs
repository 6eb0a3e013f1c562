//! Starts the first manager of a cluster: of a new one, or of one that is restored from a backup.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rand::rngs::StdRng;
use skep_ca::{
    Credentials, Identity, JoinToken, Kek, NodeKey, Role, RootCa, SecurityConfig, UnlockKey,
};
use skep_objects::cluster::DEFAULT_DATA_PATH_PORT;
use skep_proto::{
    ids::{ClusterId, NodeId},
    skep::MachineRoutes,
    swarmkit::{self, JoinTokens},
};
use tracing::{info, warn};

use super::{NodeStarter, NodeTask};
use crate::{
    leader::defaults::ClusterSeed,
    node::{
        NewClusterOptions, Node, NodeError,
        manager::ManagerStart,
        restore::{RestorePlan, write_state},
        supervise::FirstManager,
    },
};

impl NodeStarter<'_> {
    /// Creates a root CA and this node's certificate, and starts a raft group of one member.
    pub(super) async fn initialize(
        self,
        options: NewClusterOptions,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        let advertise_ip = self.advertise_ip(None).await?;
        let now = self.clock.now();
        let root = RootCa::generate(now).map_err(|error| identity_error(&error))?;
        let cluster_id = ClusterId::random(&mut rand::make_rng::<StdRng>());
        let Issued { identity, credentials } =
            issue(&root, cluster_id, options.node_cert_expiry, now)?;

        let unlock_key = options.autolock.then(UnlockKey::generate);
        let configured = self.config.advertise.as_ref().map(|addr| addr.host.as_str());
        let advertised =
            advertise_ip.as_deref().or(configured).map(|it| it.trim_matches(['[', ']']));
        let data_path_ip = options.data_path_ip.or_else(|| advertised?.parse().ok());
        let machine = machine_routes(data_path_ip);
        let seed = ClusterSeed {
            cluster_id: identity.cluster_id,
            root_ca: wire_root(&root)?,
            unlock_key: unlock_key.as_ref().map(|key| key.raw().expose().to_vec().into()),
            default_address_pool: options.address_pools(&machine).map_err(NodeError::Options)?,
            subnet_size: options.subnet_size,
            data_path_port: match options.data_path_port {
                0 => DEFAULT_DATA_PATH_PORT,
                port => port,
            },
            encrypts_networks: data_path_ip
                .is_some_and(skep_objects::network::encryption::is_public),
            machine,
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

    /// Writes the state folder from a backup, and returns when this manager leads.
    pub(super) async fn restore(
        self,
        plan: RestorePlan,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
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
}

/// Reads the routes of this machine. A swarm on its loopback address, or in a simulation, does not
/// use its network. The engine's version is not known yet, so the MTU is one that fits any.
fn machine_routes(data_path_ip: Option<IpAddr>) -> MachineRoutes {
    if data_path_ip.is_some_and(|ip| ip.is_loopback()) || skep_host::simulated::current().is_some()
    {
        return MachineRoutes::default();
    }
    let read = skep_routes::read(data_path_ip, false);
    read.inspect_err(|error| warn!(%error, "cannot read the routes")).unwrap_or_default()
}

/// The identity and the certificate of the first manager, which has no CA to ask for them.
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
    let node_id = NodeId::random(&mut rand::make_rng::<StdRng>());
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

/// Converts the root CA to its form in the cluster object, with new join tokens.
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
