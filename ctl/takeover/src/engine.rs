//! The Docker Engine of this machine, asked through its socket: it knows the swarm's managers and the token that lets others
//! in, and can remove a node that has left.

use std::{error::Error, path::Path};

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{Method, Request, body::Bytes, client::conn::http1, header::HOST};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use zeroize::Zeroizing;

use crate::errors::{Failure, one_line};

/// An answer is a few KiB; it grows with the engine's labels and plugins.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// What it takes to join a swarm as a manager.
pub struct Invitation {
    pub managers: Vec<String>,
    pub token: Zeroizing<String>,
}

/// How the swarm of the engine at `socket` is joined.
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

async fn ask(socket: &Path, method: Method, path: &str) -> Result<Value, Failure> {
    let answer = request(socket, method, path).await.map_err(|why| {
        let socket = socket.display();
        Failure::Invalid(format!("cannot reach the Docker Engine at {socket}: {}", one_line(&why)))
    })?;
    Ok(serde_json::from_slice(&answer).unwrap_or_default())
}

/// Makes a request, and gives the body of the answer; the error says why there is none.
pub async fn request(socket: &Path, method: Method, path: &str) -> Result<Bytes, String> {
    let exchange = async {
        let stream = UnixStream::connect(socket).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // It ends when the sender is dropped, and what went wrong with it is seen in the exchange.
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri(path).header(HOST, "docker");
        let answer = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await?.to_bytes();
        if status.is_success() {
            return Ok(body);
        }
        let said: Value = serde_json::from_slice(&body).unwrap_or_default();
        Err(said["message"].as_str().unwrap_or(status.as_str()).into())
    };
    exchange.await.map_err(|error: Box<dyn Error + Send + Sync>| error.to_string())
}
