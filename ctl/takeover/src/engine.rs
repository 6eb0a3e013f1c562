//! The Docker Engine of this machine, asked through its socket: it knows the swarm's managers and
//! the token that lets others in, and can remove a node that has left.

use std::path::Path;

use hyper::Method;
use serde_json::Value;
use skep_ctl_base::errors::{Failure, one_line};
use skep_ctl_operations::machine::engine::request;
use zeroize::Zeroizing;

/// The addresses and the token that are needed to join a swarm as a manager.
pub struct Invitation {
    pub managers: Vec<String>,
    pub token: Zeroizing<String>,
}

/// Asks the engine at `socket` for what is needed to join its swarm.
pub async fn invitation(socket: &Path) -> Result<Invitation, Failure> {
    let info = ask(socket, Method::GET, "/info").await?;
    let swarm = &info["Swarm"];
    if swarm["ControlAvailable"] != true {
        return Err(Failure::Invalid(format!(
            "the Docker Engine at {} is not a swarm manager; run this on a manager, or set --join and --token",
            socket.display()
        )));
    }
    let managers = swarm["RemoteManagers"].as_array().into_iter().flatten();
    let managers = managers.filter_map(|m| m["Addr"].as_str().map(str::to_owned)).collect();
    let answer = ask(socket, Method::GET, "/swarm").await?;
    let token = answer["JoinTokens"]["Manager"].as_str().unwrap_or_default().to_owned();
    Ok(Invitation { managers, token: Zeroizing::new(token) })
}

/// Removes a node object, although the node may seem to be up.
pub async fn remove_node(socket: &Path, id: &str) -> Result<(), Failure> {
    ask(socket, Method::DELETE, &format!("/nodes/{id}?force=true")).await.map(drop)
}

/// Sends a request without a body.
pub async fn ask(socket: &Path, method: Method, path: &str) -> Result<Value, Failure> {
    let answer = request(socket, method, path).await.map_err(|why| {
        let socket = socket.display();
        Failure::Invalid(format!(
            "cannot reach the Docker Engine at {socket}: {}",
            one_line(&why.to_string())
        ))
    })?;
    Ok(serde_json::from_slice(&answer).unwrap_or_default())
}
