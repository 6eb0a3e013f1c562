//! The Docker Engine of this machine, asked through its socket: it knows the swarm's managers and
//! the token that lets others in, and can remove a node that has left.

use std::{path::Path, time::Duration};

use skep_ctl_base::errors::{Failure, one_line};
use skep_docker_client::{Engine, EngineError, Swarm};
use zeroize::Zeroizing;

/// The addresses and the token that are needed to join a swarm as a manager.
pub struct Invitation {
    pub managers: Vec<String>,
    pub token: Zeroizing<String>,
}

/// Asks the engine at `socket` for what is needed to join its swarm.
pub async fn invitation(socket: &Path) -> Result<Invitation, Failure> {
    let engine = Engine::new(socket).within(Duration::MAX);
    let swarm = engine.info().await.map_err(failed(socket))?.swarm;
    if !swarm.control_available {
        return Err(Failure::Invalid(format!(
            "the Docker Engine at {} is not a swarm manager; run this on a manager, or set --join and --token",
            socket.display()
        )));
    }
    let managers = swarm.remote_managers.into_iter().map(|manager| manager.addr).collect();
    let tokens = engine.get::<Swarm>("/swarm").await.map_err(failed(socket))?.join_tokens;
    Ok(Invitation { managers, token: Zeroizing::new(tokens.manager) })
}

/// Removes a node object, although the node may seem to be up.
pub async fn remove_node(socket: &Path, id: &str) -> Result<(), Failure> {
    let engine = Engine::new(socket).within(Duration::MAX);
    engine.delete(&format!("/nodes/{id}?force=true")).await.map_err(failed(socket))
}

fn failed(socket: &Path) -> impl Fn(EngineError) -> Failure {
    move |error| {
        let (socket, cause) = (socket.display(), one_line(error.cause()));
        Failure::Invalid(format!("cannot reach the Docker Engine at {socket}: {cause}"))
    }
}
