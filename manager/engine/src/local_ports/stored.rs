//! The file with the ports of this node. It says which service has a port that several ask for.

use std::{collections::HashMap, path::Path};

use prost::Message as _;
use skep_host::{replace_file, spawn_blocking};
use skep_objects::network::local_ports::LocalPort;
use skep_proto::skep::{self, LocalPorts};
use tracing::warn;

const FILE: &str = "local-ports";

/// Returns the ports to open before the leader sends its list. It repeats a list that was lost.
pub async fn read(state_dir: &Path) -> LocalPorts {
    let bytes = tokio::fs::read(state_dir.join(FILE)).await.unwrap_or_default();
    to_open(LocalPorts::decode(&*bytes).unwrap_or_default())
}

/// Gives each port to the service that had it open. If the list does not show which one that was,
/// as in a file of Skep 0.8, the port stays closed until the leader decides.
pub fn to_open(mut stored: LocalPorts) -> LocalPorts {
    let socket = |port: &skep::LocalPort| port.port.parse().ok().as_ref().map(LocalPort::socket);
    let mut open = HashMap::<_, usize>::new();
    for port in stored.ports.iter().filter(|port| port.error.is_empty()) {
        *open.entry(socket(port)).or_default() += 1;
    }
    stored.ports.retain(|port| open.get(&socket(port)).is_none_or(|count| *count == 1));
    stored.ports.sort_by_key(|port| !port.error.is_empty());
    for port in &mut stored.ports {
        port.error.clear();
    }
    stored
}

/// Stores the ports, each with the reason why it is not open.
pub async fn write(state_dir: &Path, states: &LocalPorts) {
    let (path, bytes) = (state_dir.join(FILE), states.encode_to_vec());
    if let Ok(Err(error)) = spawn_blocking(move || replace_file(&path, &bytes, 0o600)).await {
        warn!(%error, "cannot store the ports on one address");
    }
}

/// Removes the file, if there is one.
pub async fn remove(state_dir: &Path) {
    let _ = tokio::fs::remove_file(state_dir.join(FILE)).await;
}
