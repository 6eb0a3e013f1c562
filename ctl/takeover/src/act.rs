//! Carries a step out. Each can be done again without harm, so a call that failed on its way is
//! simply made again.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use skep_client::machines;
use skep_ctl_base::{connect::Connection, errors::Failure, input, objects::Stored};
use skep_ctl_operations::cluster::{set_fast_timing, update_cluster};
use skep_proto::{
    pairing,
    skep::{JoinRequest, LeaveRequest, TransferLeadershipRequest},
    swarmkit::{KeyRotation, Node, NodeRole, NodeSpec},
};
use zeroize::Zeroizing;

use crate::{check::SWARM_SOCKET, engine, plan::Step};

/// A join dials managers, asks for a certificate and waits for the leader to dial back. A transfer
/// waits for an election.
const LONG_LIMIT_MIN: Duration = Duration::from_secs(60);

/// How this daemon gets into the swarm.
#[derive(Debug, Default, clap::Args)]
pub struct JoinOptions {
    /// Addresses of managers, if this skepd is not a member yet
    #[arg(
        long,
        help_heading = "Joining",
        value_name = "HOST:PORT",
        requires = "token",
        conflicts_with = "docker_socket"
    )]
    join: Vec<String>,
    /// Manager join token; '-' reads it from standard input
    #[arg(long, help_heading = "Joining", env = "SKEP_JOIN_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Socket of a manager's Docker Engine on this machine, to read the addresses and the token
    /// from [default: the engine of skepd]
    #[arg(long, help_heading = "Joining", value_name = "PATH")]
    pub docker_socket: Option<PathBuf>,
    /// SwarmKit control socket of that engine, for the checks before joining [default:
    /// /var/run/docker/swarm/control.sock if the Docker socket is /var/run/docker.sock]
    #[arg(long, help_heading = "Joining", value_name = "PATH")]
    swarm_socket: Option<PathBuf>,
    /// Whether this skepd pairs with an engine.
    #[arg(skip)]
    has_engine: bool,
}

impl JoinOptions {
    /// Options that join through this engine only.
    pub(crate) fn by_engine(docker_socket: Option<PathBuf>) -> JoinOptions {
        JoinOptions { docker_socket, ..JoinOptions::default() }
    }

    /// Uses the engine of this skepd, unless the command line says how to join.
    pub(crate) async fn use_own_engine(&mut self, connection: &Connection) -> Result<(), Failure> {
        let socket = connection.status().await?.engine_socket;
        self.has_engine = !socket.is_empty();
        if self.has_engine && !self.is_known() {
            self.docker_socket = Some(socket.into());
        }
        Ok(())
    }

    /// Returns whether the command line says how to join: it gives addresses to join, or the
    /// engine's socket.
    pub(crate) fn is_known(&self) -> bool {
        !self.join.is_empty() || self.docker_socket.is_some()
    }

    /// Returns the socket of this machine's stock manager, as far as the command line reveals it.
    pub(crate) fn stock_manager(&self) -> Option<&Path> {
        let usual = self.docker_socket.as_deref().is_some_and(pairing::is_docker_socket)
            && Path::new(SWARM_SOCKET).exists();
        self.swarm_socket.as_deref().or(usual.then_some(Path::new(SWARM_SOCKET)))
    }

    /// Joins the swarm.
    pub(crate) async fn join(&self, connection: &Connection) -> Result<(), Failure> {
        let (remote_addrs, token) = match (&self.docker_socket, self.token.as_deref()) {
            (Some(socket), _) => {
                let invitation = engine::invitation(socket).await?;
                (invitation.managers, invitation.token)
            }
            (None, Some("-")) => (
                self.join.clone(),
                input::key("Enter join token: ", skep_input::JOIN_TOKEN_PREFIX)?,
            ),
            (None, token) => {
                (self.join.clone(), Zeroizing::new(token.unwrap_or_default().to_owned()))
            }
        };
        // Without an engine it runs no containers, so it is offered none.
        let availability = if self.has_engine { "" } else { "drain" }.to_owned();
        let token = token.to_string();
        let request = JoinRequest { remote_addrs, token, availability, ..JoinRequest::default() };
        let request = connection.request_within(request, long_limit(connection));
        let joined = connection.daemon().join(request).await;
        joined.map(drop).map_err(Failure::call("join the swarm"))
    }
}

/// Carries out a step that changes the swarm from within.
pub async fn perform(step: &Step, connection: &Connection) -> Result<(), Failure> {
    match step {
        Step::Lead(id) => {
            let request = TransferLeadershipRequest { target: id.clone() };
            let request = connection.request_within(request, long_limit(connection));
            let led = connection.raft().transfer_leadership(request).await;
            led.map(drop).map_err(Failure::call("transfer leadership"))
        }
        Step::Promote(id) => set_role(connection, id, NodeRole::Manager).await,
        Step::Demote(id) => set_role(connection, id, NodeRole::Worker).await,
        Step::SetTiming { fast } => {
            let change = |spec: &mut _| set_fast_timing(spec, *fast);
            update_cluster(connection, KeyRotation::default(), change).await.map(drop)
        }
        Step::Remove(id) => {
            let removed = Node::remove(connection, id, true).await;
            removed.map_err(Failure::call(format!("remove node {id}")))
        }
        Step::Unpair(id) => modify(connection, id, unpair).await,
        Step::Leave => {
            let request =
                connection.request_within(LeaveRequest::default(), long_limit(connection));
            let left = connection.daemon().leave(request).await;
            left.map(drop).map_err(Failure::call("leave the swarm"))
        }
        Step::Join | Step::Await(_) | Step::Done => Ok(()),
    }
}

async fn set_role(connection: &Connection, id: &str, role: NodeRole) -> Result<(), Failure> {
    modify(connection, id, |spec| spec.set_desired_role(role)).await
}

/// A takeover changes the nodes of a daemon and of its engine separately.
async fn modify(
    mut connection: &Connection,
    id: &str,
    change: impl Fn(&mut NodeSpec),
) -> Result<(), Failure> {
    let modified = machines::modify_stored(&mut connection, id, change).await;
    modified.map_err(Failure::call(format!("update node {id}")))
}

fn unpair(spec: &mut NodeSpec) {
    pairing::remove_pair_labels(spec);
    spec.annotations.get_or_insert_default().labels.remove(pairing::PLACEMENT_ROLE_LABEL);
}

fn long_limit(connection: &Connection) -> Duration {
    connection.timeout().max(LONG_LIMIT_MIN)
}
