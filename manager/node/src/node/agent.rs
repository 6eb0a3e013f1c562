//! Connects a node's agent with its certificate renewal: instructions from the managers become a
//! new root CA, a renewal or another role. Both use the same list of managers.

use std::{path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use rustls::ClientConfig;
use skep_agent::{
    Agent, AgentConfig, ConnectError as AgentConnectError, Dial, IdentityEvents, LocalFirst,
    Remotes, description, executor,
};
use skep_ca::{
    PeerName, Role, SecurityConfig,
    connect::{self, ConnectError},
    enroll::Managers,
    files::CertificateFolder,
    renewal::{self, Renewals},
};
use skep_proto::swarmkit::{NodeRole, NodeTlsInfo};
use tokio::sync::watch;
use tonic::transport::Channel;
use tracing::{info, warn};

use super::{Manager, error::chain};

/// Creates the agent of a node.
pub fn agent(
    hostname: &str,
    hooks: IdentityHooks,
    local: watch::Receiver<Option<Channel>>,
    remotes: &Arc<Remotes>,
    remembered: PathBuf,
) -> Agent {
    let security = hooks.security.clone();
    let connector = LocalFirst::new(local, Arc::clone(remotes), Arc::new(AgentDial(security)));
    Agent::new(AgentConfig {
        executor: Arc::new(executor::RejectingExecutor::new(description::of_this_machine(
            hostname,
        ))),
        identity: Arc::new(hooks),
        connector: Arc::new(connector),
        remembered: Some((remembered, Arc::clone(remotes))),
        seed: rand::random(),
    })
}

/// Handles the managers' instructions about this node's identity.
pub struct IdentityHooks {
    /// The identity in use.
    pub security: SecurityConfig,
    /// The folder with the root certificate.
    pub folder: CertificateFolder,
    /// The handle of the certificate renewal loop.
    pub renewals: Renewals,
}

impl IdentityEvents for IdentityHooks {
    fn tls_info(&self) -> Option<NodeTlsInfo> {
        Some(self.security.tls_info())
    }

    fn tls_changed(&self) -> BoxFuture<'_, ()> {
        self.security.changed().boxed()
    }

    fn root_changed(&self, root_pem: Bytes) {
        let (security, folder) = (self.security.clone(), self.folder.clone());
        let _detached = skep_host::spawn_blocking(move || {
            match renewal::adopt_root(&security, &folder, &root_pem) {
                Ok(true) => info!("new root CA of the swarm installed"),
                Ok(false) => {}
                Err(error) => {
                    warn!(error = %chain(&error), "installing the swarm's root CA failed")
                }
            }
        });
    }

    fn role_wanted(&self, role: NodeRole) {
        let role = match role {
            NodeRole::Worker => Role::Worker,
            NodeRole::Manager => Role::Manager,
        };
        self.renewals.expect_role(role);
    }

    fn rotation_wanted(&self) {
        self.renewals.renew_now();
    }
}

/// Connects the agent to managers with the current certificate.
struct AgentDial(SecurityConfig);

impl Dial for AgentDial {
    fn dial(&self, addr: &str) -> BoxFuture<'static, Result<Channel, AgentConnectError>> {
        let dial = connect::Dial::new(self.0.client_config(), PeerName::Manager);
        let addr = addr.to_owned();
        async move {
            dial.connect(&addr)
                .await
                .map_err(|error| AgentConnectError::Unreachable { reason: chain(&error), addr })
        }
        .boxed()
    }
}

/// Chooses the manager for certificate requests. This node's own manager is preferred, through the
/// control socket. Otherwise it is one of the known managers, or else the own one by its network
/// address, which is how a single manager asks for the unlock key.
pub struct RenewalManagers {
    /// The known managers.
    pub remotes: Arc<Remotes>,
    /// A channel to this node's own control socket while a manager runs behind it.
    pub local: watch::Receiver<Option<Channel>>,
    /// The manager of this node.
    pub manager: watch::Receiver<Option<Arc<Manager>>>,
}

impl Managers for RenewalManagers {
    fn channel(
        &self,
        tls: Arc<ClientConfig>,
        name: PeerName,
        remote_only: bool,
    ) -> BoxFuture<'_, Result<Channel, ConnectError>> {
        async move {
            if !remote_only && let Some(local) = self.local.borrow().clone() {
                return Ok(local);
            }
            let chosen = self.remotes.choose().map(|remote| remote.addr);
            let addr = match self.manager.borrow().as_ref() {
                // Behind NAT, this machine may not reach its own advertised address.
                Some(own) if chosen.is_none() || chosen == own.advertised_addr() => {
                    Some(own.local_addr().to_string())
                }
                _ => chosen,
            };
            let addr = addr.ok_or(ConnectError::Address { addr: String::new() })?;
            connect::Dial::new(tls, name).connect(&addr).await
        }
        .boxed()
    }
}
