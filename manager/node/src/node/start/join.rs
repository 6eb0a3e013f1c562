//! Starts a node that joins an existing cluster: it gets a certificate for its token, and a manager
//! then joins the raft group.

use std::{sync::Arc, time::Duration};

use skep_agent::{Remote as KnownManager, remembered};
use skep_api::ChannelPool;
use skep_ca::{
    Role, RootCa, SecurityConfig,
    enroll::{self, EnrollError},
};
use skep_proto::swarmkit::RemoveNodeRequest;
use tonic::Code;
use tracing::{info, warn};

use super::{NodeStarter, NodeTask, blocking};
use crate::node::{
    JoinPlan, Node, NodeError, error::chain, leader_control::leader_control, manager::ManagerStart,
    supervise::FirstManager,
};

/// How long a first certificate may take: the CA signs within moments, an external one may be slow.
const ENROLL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a joined node waits for its first session before it continues in the background
/// (Docker's value).
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for undoing a failed join.
const UNDO_TIMEOUT: Duration = Duration::from_secs(10);

impl NodeStarter<'_> {
    /// Gets a certificate, and starts the node with it. If a manager fails after that, its node is
    /// removed from the cluster again.
    pub(super) async fn join(self, plan: JoinPlan) -> Result<(Arc<Node>, NodeTask), NodeError> {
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

    /// Stores the new identity, and runs the node.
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
