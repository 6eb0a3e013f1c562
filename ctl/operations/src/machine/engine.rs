//! Requests to the Docker Engine of this machine.

use std::{error::Error, path::Path, time::Duration};

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{Method, Request, body::Bytes, client::conn::http1, header::HOST};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::Value;
use tokio::{net::UnixStream, time::timeout};

/// An answer is a few KiB; it grows with the engine's labels and plugins.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// The fields of `GET /info` that the checks use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Engine {
    pub swarm: Swarm,
    /// How it sets up its firewall; engines before 28.2 do not say, and know iptables only.
    pub firewall_backend: Option<FirewallBackend>,
}

/// The engine's part in a swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Swarm {
    /// `inactive` outside of any.
    pub local_node_state: String,
    /// Whether it is a manager.
    pub control_available: bool,
}

/// The engine's firewall backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FirewallBackend {
    /// Such as `iptables`, `nftables` or `iptables+firewalld`.
    pub driver: String,
}

/// Why a request to the engine failed.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error(transparent)]
    Connection(Box<dyn Error + Send + Sync>),
    /// The response has an error status.
    #[error("{message}")]
    Refused { message: String },
    #[error("timed out")]
    TimedOut,
    #[error("invalid response: {0}")]
    InvalidResponse(serde_json::Error),
}

/// Requests `GET /info` from the engine at `socket`.
pub async fn ask(socket: &Path, limit: Duration) -> Result<Engine, EngineError> {
    let answer = timeout(limit, request(socket, Method::GET, "/info")).await;
    let body = answer.map_err(|_| EngineError::TimedOut)??;
    serde_json::from_slice(&body).map_err(EngineError::InvalidResponse)
}

/// Sends a request to the engine at `socket`, and returns the body of a successful response.
pub async fn request(socket: &Path, method: Method, path: &str) -> Result<Bytes, EngineError> {
    let exchange = async {
        let stream = UnixStream::connect(socket).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // It ends when the sender is dropped, and what went wrong with it is seen in the exchange.
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri(path).header(HOST, "docker");
        let answer = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await?.to_bytes();
        Ok((status, body))
    };
    let (status, body) = exchange.await.map_err(EngineError::Connection)?;
    if status.is_success() {
        return Ok(body);
    }
    let response: Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = response["message"].as_str().unwrap_or(status.as_str());
    Err(EngineError::Refused { message: message.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_old_engines_do_not_say_is_none() {
        let old =
            r#"{"Name":"a","Swarm":{"LocalNodeState":"active","ControlAvailable":true,"Nodes":3}}"#;
        let old: Engine = serde_json::from_str(old).unwrap();
        assert!(old.swarm.control_available && old.firewall_backend.is_none());
        let new = r#"{"FirewallBackend":{"Driver":"nftables","Info":[["a","b"]]}}"#;
        let new: Engine = serde_json::from_str(new).unwrap();
        assert_eq!(new.firewall_backend.unwrap().driver, "nftables");
    }
}
