//! Asks the leader to pair the daemon with its engine.

use std::{io::ErrorKind, os::unix::fs::MetadataExt as _, path::Path, time::Duration};

use skep_ca::{NodeKey, pairing_proof};
use skep_docker_client::Info;
use skep_host::spawn_blocking;
use skep_node::{
    daemon::{Daemon, State},
    node::{Node, chain},
};
use skep_proto::{
    pairing::{HOLDER_LABEL, SOCKET_LABEL, UNLIMITED_LOGS_LABEL, is_pair, label},
    skep::{PairRequest, pairing_client::PairingClient},
    swarmkit,
};
use skep_records::machine_routes;
use tokio::{
    fs,
    net::UnixStream,
    time::{sleep, timeout},
};
use tonic::Status;
use zeroize::Zeroizing;

use super::{CHECK_INTERVAL, EngineConfig, Problem};
use crate::{holders, published_ports::Dockerd};

/// Timeout for the call, which is one write.
const PAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// The engine's node key, below its data folder. A worker's key is not encrypted.
pub const ENGINE_KEY: &str = "swarm/certificates/swarm-node.key";

/// Sends the request in the name of this node.
pub async fn send(node: &Node, request: PairRequest) -> Result<(), Status> {
    let call = async {
        if let Some(manager) = node.manager() {
            return PairingClient::new(manager.local_service()).pair(request).await;
        }
        let channel = node.connect_to_manager().await;
        let channel = channel.map_err(|error| Status::unavailable(chain(&error)))?;
        PairingClient::new(channel).pair(request).await
    };
    let answer = timeout(PAIR_TIMEOUT, call).await;
    answer.map_err(|_| Status::deadline_exceeded("the leader did not answer"))?.map(drop)
}

/// Ends the pair of a manager that now runs without an engine. Never returns; safe to drop.
pub async fn release_engine(daemon: &Daemon) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if let State::Active(node) = daemon.state()
            && node.paired_engine().is_some()
            && let Err(status) = send(&node, PairRequest::default()).await
        {
            tracing::debug!(error = status.message(), "ending the pair failed; retrying");
        }
    }
}

/// Whether this node is a manager whose store has a node with this ID.
pub fn is_stored(node: &Node, id: &str) -> bool {
    node.manager().is_some_and(|manager| manager.view().get_text::<swarmkit::Node>(id).is_some())
}

/// Returns whether the store already records the pairing that the request asks for. Returns `None`
/// on a worker, which has no store.
pub fn is_current(node: &Node, request: &PairRequest) -> Option<bool> {
    let view = node.manager()?.view();
    let own = view.get::<swarmkit::Node>(&node.identity().node_id);
    let engine = view.get_text::<swarmkit::Node>(&request.engine_node_id);
    Some(own.zip(engine).is_some_and(|(daemon, engine)| {
        is_pair(daemon, engine)
            && label(engine, SOCKET_LABEL).unwrap_or("") == request.api_socket
            && label(engine, HOLDER_LABEL).unwrap_or("") == request.holder_folder
            && label(engine, UNLIMITED_LOGS_LABEL).is_some() == request.has_unlimited_logs
            && skep_objects::node::ipvs::is_missing_on(engine) == request.lacks_ipvs
            && label(engine, skep_proto::pairing::DATA_PATH_LABEL).unwrap_or("")
                == request.data_path_ip
            && (request.routes.is_none()
                || machine_routes::get(&view, &engine.id) == request.routes)
    }))
}

/// Whether the engine keeps logs without a limit. `known` spares the search for its process.
pub async fn has_unlimited_logs(engine: &Info, known: &mut Option<Dockerd>) -> bool {
    let last = *known;
    let read = move || {
        let dockerd = last.filter(Dockerd::is_here).or_else(Dockerd::find);
        (dockerd, dockerd.is_some_and(Dockerd::has_no_log_limit))
    };
    let has_no_limit;
    (*known, has_no_limit) = spawn_blocking(read).await.unwrap_or_default();
    has_no_limit && engine.logging_driver == "json-file"
}

/// Signs the claim with the engine's key.
pub async fn proof(engine: &Info, daemon_id: &str) -> Result<Vec<u8>, Problem> {
    let path = engine.docker_root_dir.join(ENGINE_KEY);
    let failed = |error: String| Problem::Key { path: path.clone(), error };
    let pem = Zeroizing::new(fs::read(&path).await.map_err(|error| failed(chain(&error)))?);
    NodeKey::from_pem(&pem)
        .and_then(|key| pairing_proof::sign(&key, daemon_id, &engine.swarm.node_id))
        .map_err(|error| failed(chain(&error)))
}

/// Returns the path of the daemon's socket, if the engine sees it.
pub async fn socket_for_tasks(config: &EngineConfig) -> Option<String> {
    as_engine_sees(config, config.api_socket.as_ref()?).await
}

/// Installs the holder, and returns its folder if the engine sees it.
pub async fn holder_for_tasks(config: &EngineConfig, state_dir: &Path) -> Option<String> {
    let (state_dir, socket) = (state_dir.to_owned(), config.socket.clone());
    let folder = spawn_blocking(move || holders::install(&state_dir, &socket)).await.ok()?;
    let folder = folder.inspect_err(|error| tracing::warn!(%error, "cannot install the holder"));
    as_engine_sees(config, &folder.ok()?).await
}

/// Returns the path without links, if the engine sees the same file there. That may not be so if
/// either runs in a container, and the engine rejects tasks that mount a missing path.
async fn as_engine_sees(config: &EngineConfig, path: &Path) -> Option<String> {
    let path = fs::canonicalize(path).await.ok()?.to_str()?.to_owned();
    let own = fs::metadata(&path).await.ok()?;
    let pid = UnixStream::connect(&config.socket).await.ok()?.peer_cred().ok()?.pid()?;
    let is_visible = match fs::metadata(format!("/proc/{pid}/root{path}")).await {
        Ok(theirs) => (theirs.dev(), theirs.ino()) == (own.dev(), own.ino()),
        // An unprivileged daemon that sees the engine's process runs on the same host.
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    };
    is_visible.then_some(path)
}
