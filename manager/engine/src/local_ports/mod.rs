//! Opens the ports on one address that the leader names, and passes their traffic on to the tasks
//! of this node. The list is stored, so that the ports also open while there is no leader.

mod targets;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc, time::Duration};

use prost::Message as _;
use skep_engine_api::server::engine::Engine;
use skep_host::{replace_file, spawn_blocking};
use skep_objects::local_ports::LocalPort;
use skep_proto::skep::{self, LocalPorts, NodeReport};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use tracing::{info, warn};

use self::targets::Targets;

const FILE: &str = "local-ports";
/// The interval between attempts to open a port that is taken, or whose address is missing.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the `wanted` ports open, and the report current. Dropping it closes them.
pub async fn run(
    engine: Engine,
    state_dir: PathBuf,
    mut wanted: watch::Receiver<LocalPorts>,
    report: watch::Sender<NodeReport>,
) {
    let path = state_dir.join(FILE);
    // The leader repeats a list that was lost.
    let stored = tokio::fs::read(&path).await.unwrap_or_default();
    let mut current = LocalPorts::decode(&*stored).unwrap_or_default();
    let mut listeners = Listeners { engine, open: BTreeMap::new(), tasks: JoinSet::new() };

    loop {
        let states = listeners.update(&current).await;
        let has_error = states.ports.iter().any(|port| !port.error.is_empty());
        report.send_if_modified(|report| report.local_ports.replace(states) != report.local_ports);

        tokio::select! {
            () = sleep(RETRY_INTERVAL), if has_error => continue,
            changed = wanted.changed() => if changed.is_err() {
                return;
            }
        }
        current = wanted.borrow_and_update().clone();
        let (path, bytes) = (path.clone(), current.encode_to_vec());
        if let Ok(Err(error)) = spawn_blocking(move || replace_file(&path, &bytes, 0o600)).await {
            warn!(%error, "cannot store the ports on one address");
        }
    }
}

struct Listeners {
    engine: Engine,
    /// The task of each open port, by the service's ID and the port.
    open: BTreeMap<(String, String), AbortHandle>,
    tasks: JoinSet<()>,
}

impl Listeners {
    /// Closes the ports that are not wanted, opens the others, and returns their states.
    async fn update(&mut self, wanted: &LocalPorts) -> LocalPorts {
        let key = |port: &skep::LocalPort| (port.service_id.clone(), port.port.clone());
        let mut before = std::mem::take(&mut self.open);
        self.open.extend(wanted.ports.iter().filter_map(|port| before.remove_entry(&key(port))));
        // Another service may get one of these ports now, so they must be closed first.
        before.values().for_each(AbortHandle::abort);
        for _ in before {
            self.tasks.join_next().await;
        }

        let (mut states, mut targets) = (wanted.clone(), BTreeMap::new());
        for state in &mut states.ports {
            if self.open.contains_key(&key(state)) {
                continue;
            }
            let new = || Arc::new(Targets::new(self.engine.clone(), &state.service_id));
            let targets = targets.entry(state.service_id.clone()).or_insert_with(new).clone();
            match self.listen(&state.port, targets).await {
                Ok(task) => {
                    info!(port = state.port, service = state.service_id, "opened a port");
                    self.open.insert(key(state), task);
                }
                Err(error) => state.error = error.to_string(),
            }
        }
        states
    }

    async fn listen(&mut self, port: &str, targets: Arc<Targets>) -> io::Result<AbortHandle> {
        let LocalPort { address, target, is_udp } = port.parse().map_err(io::Error::other)?;
        Ok(if is_udp {
            self.tasks.spawn(udp::serve(UdpSocket::bind(address).await?, targets, target))
        } else {
            self.tasks.spawn(tcp::serve(TcpListener::bind(address).await?, targets, target))
        })
    }
}
