//! The reasons why the engine cannot be paired, each with its remedy.

use std::path::{Path, PathBuf};

use skep_docker_client::EngineError;
use skep_node::node::NodeError;
use tonic::{Code, Status};

use super::repair::Fault;

/// Why the engine is not paired.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error(
        "The Docker Engine is in another swarm. To keep that one, see 'skep takeover --help'. To stop its tasks and add it to this one: docker -H unix://{socket} swarm leave"
    )]
    OtherSwarm { socket: PathBuf },
    #[error(
        "The node of the Docker Engine was removed from the swarm. To add it again: docker -H unix://{socket} swarm leave"
    )]
    Removed { socket: PathBuf },
    #[error(
        "The Docker Engine is still in the swarm ({cause}). If it does not follow: docker -H unix://{socket} swarm leave"
    )]
    NotLeft { socket: PathBuf, cause: Box<Problem> },
    #[error("The Docker Engine has not finished joining a swarm: {error}")]
    Pending { error: String },
    #[error("The Docker Engine has not followed skepd yet. Check again with 'skep status'")]
    TimedOut,
    #[error("The Docker Engine is stopped. Start it: systemctl start docker")]
    Stopped,
    #[error(
        "The Docker Engine is not in the swarm, and only managers know the join token. Join it: docker -H unix://{socket} swarm join --token TOKEN MANAGER"
    )]
    NoToken { socket: PathBuf },
    #[error(
        "The Docker Engine cannot join a swarm while its option live-restore is on, so this machine runs no tasks. Set \"live-restore\": false in /etc/docker/daemon.json, and run: systemctl reload docker"
    )]
    LiveRestore,
    #[error("The Docker Engine cannot join: no manager accepts connections at {addrs}")]
    NoManager { addrs: String },
    #[error("The Docker Engine cannot join: {0}")]
    Join(EngineError),
    #[error("The Docker Engine cannot join yet: {0}")]
    Token(#[from] NodeError),
    #[error(
        "This machine is listed as two nodes while a stock manager is the leader. Continue the takeover"
    )]
    StockLeader,
    #[error(
        "skepd needs to read the key of the Docker Engine to pair with it, {path}: {error}. Run skepd as root on the host"
    )]
    Key { path: PathBuf, error: String },
    #[error("Pairing with the Docker Engine failed, and is retried: {0}")]
    Leader(String),
    #[error(
        "The Docker Engine {0}. Restart it, which also restarts its containers: systemctl restart docker"
    )]
    NeedsRestart(Fault),
    #[error("The Docker Engine {0}. skepd repairs that if it lasts")]
    AwaitsRepair(Fault),
    #[error("The Docker Engine {fault}, and skepd cannot repair that: {error}")]
    NotRepaired { fault: Fault, error: String },
    #[error(transparent)]
    Api(#[from] EngineError),
}

impl Problem {
    /// Classifies an error of `Pair`.
    pub fn of_pairing(status: &Status, socket: &Path) -> Problem {
        match status.code() {
            Code::Unimplemented => Problem::StockLeader,
            // The engine itself does not notice that.
            Code::NotFound => Problem::Removed { socket: socket.to_owned() },
            _ => Problem::Leader(status.message().to_owned()),
        }
    }
}
