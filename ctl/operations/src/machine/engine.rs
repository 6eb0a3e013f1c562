//! Requests to the Docker Engine of this machine.

use std::{error::Error, path::Path, time::Duration};

use hyper::{Method, Request, body::Bytes};
use serde::Deserialize;
use tokio::time::timeout;

/// An answer is a few KiB; it grows with the engine's labels and plugins.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// The fields of `GET /info` that the checks use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Engine {
    pub swarm: Swarm,
    /// The engine's firewall backend. Engines before 28.2 do not report it, and support only
    /// iptables.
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
    let head = Request::builder().method(method).uri(path);
    let reply = skep_unix_http::call(socket, head, Bytes::new(), ANSWER_BYTES_MAX).await;
    let reply = reply.map_err(|error| EngineError::Connection(error.into()))?;
    if reply.status.is_success() {
        return Ok(reply.body);
    }
    let message = reply.text_field("message").unwrap_or_else(|| reply.status.as_str().to_owned());
    Err(EngineError::Refused { message })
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
