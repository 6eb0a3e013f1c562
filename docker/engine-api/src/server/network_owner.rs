//! Decides whether a new network belongs to the engine or to the swarm.

use http::StatusCode;
use serde_json::json;

use super::{engine::PairedEngine, error::ApiError};
use crate::shapes::NetworkCreate;

/// Built-in drivers whose networks exist on one machine. No name means a bridge.
const LOCAL_DRIVERS: [&str; 6] = ["", "bridge", "host", "null", "macvlan", "ipvlan"];

/// The owner of a network: the engine or the swarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Engine,
    Swarm,
    /// The swarm stores it, and a plugin on each node creates it locally.
    SwarmWithLocalPlugin,
}

/// Decides whether the requested network belongs to the swarm or to the engine.
pub async fn owner(
    asked: &NetworkCreate<'_>,
    engine: Option<&PairedEngine>,
) -> Result<Owner, ApiError> {
    if asked.config_only {
        return Ok(Owner::Engine);
    }
    if asked.ingress || asked.driver == "overlay" {
        return Ok(Owner::Swarm);
    }
    let with_swarm_scope = match engine {
        _ if LOCAL_DRIVERS.contains(&&*asked.driver) => Owner::Swarm,
        Some(engine) if is_local_plugin(engine, asked).await? => Owner::SwarmWithLocalPlugin,
        _ => return Ok(Owner::Swarm),
    };
    Ok(if asked.scope == "swarm" { with_swarm_scope } else { Owner::Engine })
}

/// Returns whether the requested network driver has local scope.
///
/// No endpoint reports the scope of a driver. But engines refuse a local ingress network with every
/// driver, and the reason differs: a global driver cannot be downgraded, and a local one cannot do
/// ingress.
async fn is_local_plugin(
    engine: &PairedEngine,
    asked: &NetworkCreate<'_>,
) -> Result<bool, ApiError> {
    let probe =
        json!({ "Name": asked.name, "Driver": asked.driver, "Scope": "local", "Ingress": true });
    match engine.client.post("/networks/create", &probe).await {
        Err(error) if error.status() == StatusCode::FORBIDDEN => {
            Ok(!error.to_string().contains("downgrade"))
        }
        answer => Ok(answer.map(|()| true)?),
    }
}
