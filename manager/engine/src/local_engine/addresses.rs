//! The addresses with which an engine has entered its swarm, and the routes of its machine. Its API
//! does not show them.

use std::{
    future::pending,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use serde::Deserialize;
use skep_docker_client::Info;
use skep_firewall::changes::Changes;
use skep_host::spawn_blocking;
use skep_node::engine::EngineAddresses;
use skep_objects::network::encryption::is_public;
use skep_proto::skep::MachineRoutes;
use tokio::time::sleep;
use tracing::debug;

/// The engine's swarm state file, relative to its data folder.
pub const STATE_FILE: &str = "swarm/docker-state.json";
/// A VPN or an engine changes several routes in a row.
const ROUTES_DELAY: Duration = Duration::from_secs(1);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StateFile {
    listen_addr: String,
    data_path_addr: String,
}

/// Reads the engine's addresses from its state file. Returns `None` if the engine is in no swarm,
/// or its data folder cannot be read.
pub async fn read(engine: &Info) -> Option<EngineAddresses> {
    if engine.swarm.is_inactive() {
        return None;
    }
    let json = tokio::fs::read(engine.docker_root_dir.join(STATE_FILE)).await.ok()?;
    let state: StateFile = serde_json::from_slice(&json).ok()?;
    let listen_ip = state.listen_addr.parse().ok().map(|addr: SocketAddr| addr.ip());
    Some(EngineAddresses {
        advertise_ip: engine.swarm.node_addr.parse().ok(),
        listen_ip: listen_ip.filter(|ip| *ip != Ipv4Addr::UNSPECIFIED),
        data_path_ip: state.data_path_addr.parse().or_else(|_| engine.swarm.node_addr.parse()).ok(),
    })
}

/// Returns the engine's address for overlay traffic, if it is public or not the advertised one.
/// Managers otherwise see only the address from which the engine calls them.
pub async fn notable_data_path(engine: &Info) -> Option<String> {
    let EngineAddresses { advertise_ip, data_path_ip, .. } = read(engine).await?;
    data_path_ip.filter(|ip| is_public(*ip) || Some(*ip) != advertise_ip).map(|ip| ip.to_string())
}

/// Returns soon after a route of this machine has changed. If it is dropped, a change may be lost.
pub async fn routes_changed(changes: Option<&Changes>) {
    let Some(changes) = changes else { return pending().await };
    changes.next().await;
    sleep(ROUTES_DELAY).await;
}

/// Reads the routes of this machine, and the MTU of the engine's overlay traffic.
pub async fn routes(engine: &Info) -> Option<MachineRoutes> {
    let data_path = read(engine).await?.data_path_ip;
    let mut numbers = engine.server_version.split('.').map(|part| part.parse().unwrap_or(0));
    let has_room_for_ipv6 = (numbers.next(), numbers.next()) >= (Some(29), Some(10_u32));
    let read = spawn_blocking(move || skep_routes::read(data_path, has_room_for_ipv6));
    let routes = read.await.ok()?.inspect_err(|error| debug!(%error, "cannot read the routes"));
    Some(MachineRoutes { node_id: engine.swarm.node_id.clone(), ..routes.ok()? })
}
