//! What the Docker Engine of this machine says of itself.

use std::{path::Path, time::Duration};

use hyper::Method;
use serde::Deserialize;
use tokio::time::timeout;

use crate::takeover::engine::request;

/// What is read of `GET /info`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Engine {
    /// Its part in a swarm.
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

/// How the engine sets up its firewall.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FirewallBackend {
    /// Such as `iptables`, `nftables` or `iptables+firewalld`.
    pub driver: String,
}

/// Asks the engine at `socket`; the error says why there is no answer.
pub async fn ask(socket: &Path, limit: Duration) -> Result<Engine, String> {
    let answer = timeout(limit, request(socket, Method::GET, "/info")).await;
    let body = answer.unwrap_or_else(|_| Err("timed out".into()))?;
    serde_json::from_slice(&body).map_err(|error| format!("invalid response: {error}"))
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
