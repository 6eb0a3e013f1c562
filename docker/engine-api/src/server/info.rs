//! `docker info`: this machine and its swarm state. It works in every state.

use std::{
    fs,
    sync::Arc,
    time::{Duration, SystemTime},
};

use axum::{
    extract::State,
    response::{IntoResponse as _, Response},
};
use serde_json::{Map, Value, json};
use skep_proto::{
    prost_types::Timestamp,
    skep::{DaemonState, GetStatusResponse, NetworkShortagesRequest},
    swarmkit::ListNodesRequest,
};
use tonic::Request;

use super::{
    Context,
    error::ApiError,
    reply::Json,
    state::{self, is_manager},
    swarm::cluster,
    system::architecture,
};
use crate::{
    backend::{Backend, Swarm},
    machines,
    shapes::ClusterInfo,
};

/// Warnings are optional, so a slow leader must not delay the response.
const WARNINGS_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers for the machine; in paired mode its engine does, and only the part of the swarm is ours.
pub async fn info(State(context): State<Arc<Context>>) -> Result<Response, ApiError> {
    let status = state::status(&context.backend).await?;
    let mut problem = Some(status.engine_problem.clone()).filter(|problem| !problem.is_empty());
    let mut info = match &context.engine {
        // `docker node ls` and `docker stack deploy` ask for it, and do not need the engine.
        Some(engine) => engine.client.get("/info").await.unwrap_or_else(|error| {
            problem = Some(error.to_string());
            machine(&status)
        }),
        None => machine(&status),
    };
    info.insert("Swarm".to_owned(), swarm(&context.backend, &status).await);
    let mut problems: Vec<String> = problem.into_iter().collect();
    if is_manager(&status) && info["Swarm"]["Error"] == "" {
        problems.extend(full_networks(&context.backend).await);
    }
    for problem in problems {
        match info.get_mut("Warnings") {
            Some(Value::Array(warnings)) => warnings.push(format!("WARNING: {problem}").into()),
            _ => {
                info.insert("Warnings".to_owned(), json!([format!("WARNING: {problem}")]));
            }
        }
    }
    Ok(Json(info).into_response())
}

/// Warnings about networks that are nearly full. There are none if the leader cannot be asked, or
/// is a stock manager.
async fn full_networks(backend: &Backend) -> Vec<String> {
    let mut request = Request::new(NetworkShortagesRequest {});
    request.set_timeout(WARNINGS_TIMEOUT);
    let answer = backend.networks().shortages(request).await;
    answer.map(|answer| answer.into_inner().warnings).unwrap_or_default()
}

/// Returns the `Swarm` section. Unavailable fields are omitted, and its error field says why.
async fn swarm(backend: &Backend, status: &GetStatusResponse) -> Value {
    let local = match status.state() {
        DaemonState::Active => "active",
        DaemonState::Pending => "pending",
        DaemonState::Locked => "locked",
        DaemonState::Error => "error",
        DaemonState::Inactive | DaemonState::Unspecified => "inactive",
    };
    let managers: Vec<Value> = status
        .managers
        .iter()
        .map(|manager| json!({ "NodeID": manager.node_id, "Addr": manager.addr }))
        .collect();
    // A node outside a swarm has no advertised address.
    let is_member = status.state() != DaemonState::Inactive;
    let addr = status.advertise_addr.rsplit_once(':').filter(|_| is_member);
    let host = addr.map_or("", |(host, _)| host);
    let mut shape = json!({
        "NodeID": machines::own_id(status),
        "NodeAddr": host.trim_matches(['[', ']']),
        "LocalNodeState": local,
        "ControlAvailable": is_manager(status),
        "Error": status.error,
        "RemoteManagers": if managers.is_empty() { Value::Null } else { managers.into() },
    });
    if is_manager(status) {
        let (swarm, no_leader) = backend.control_or_stale().await;
        if let Some(reason) = no_leader {
            shape["Error"] = ApiError::from(reason).to_string().into();
        }
        match summary(swarm).await {
            Ok(SwarmSummary { nodes, managers, cluster }) => {
                shape["Nodes"] = nodes.into();
                shape["Managers"] = managers.len().into();
                shape["RemoteManagers"] = managers.into();
                shape["Cluster"] = cluster;
            }
            Err(error) => shape["Error"] = error.to_string().into(),
        }
    }
    shape
}

/// The fields of `GET /info` that only a manager has.
struct SwarmSummary {
    nodes: usize,
    managers: Vec<Value>,
    cluster: Value,
}

async fn summary(mut swarm: Swarm) -> Result<SwarmSummary, ApiError> {
    let nodes = swarm.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let nodes = machines::present_all(nodes);
    let managers = nodes.iter().filter_map(|node| {
        Some(json!({ "NodeID": node.id, "Addr": node.manager_status.as_ref()?.addr }))
    });
    let managers = managers.collect();
    let cluster = cluster(&mut swarm).await?;
    let mut shape = ClusterInfo::from(&cluster);
    super::own_labels::hide_in_cluster(&mut shape);
    Ok(SwarmSummary { nodes: nodes.len(), managers, cluster: json!(shape) })
}

/// A machine without an engine: it runs no containers.
fn machine(status: &GetStatusResponse) -> Map<String, Value> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let release = read("/etc/os-release");
    let of_release = |key: &str| {
        let line = release.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        line.unwrap_or_default().trim_matches('"').to_owned()
    };
    let machine = json!({
        "ID": status.node_id,
        "Name": status.hostname,
        "ServerVersion": status.version,
        "SystemTime": Timestamp::from(SystemTime::now()).to_string(),
        "KernelVersion": read("/proc/sys/kernel/osrelease").trim(),
        "OperatingSystem": of_release("PRETTY_NAME"),
        "OSVersion": of_release("VERSION_ID"),
        "OSType": "linux",
        "Architecture": match architecture() {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            other => other,
        },
        "NCPU": std::thread::available_parallelism().map_or(0, usize::from),
        "MemTotal": skep_host::total_memory_bytes().unwrap_or(0),
        "Plugins": { "Volume": [], "Network": ["overlay"], "Authorization": [], "Log": [] },
    });
    [machine, without_engine()].into_iter().flat_map(fields).collect()
}

/// Returns placeholder values for the engine's fields, because clients expect all of them.
fn without_engine() -> Value {
    json!({
        "Containers": 0,
        "ContainersRunning": 0,
        "ContainersPaused": 0,
        "ContainersStopped": 0,
        "Images": 0,
        "Driver": "",
        "DriverStatus": [],
        "MemoryLimit": true,
        "SwapLimit": true,
        "CpuCfsPeriod": true,
        "CpuCfsQuota": true,
        "CPUShares": true,
        "CPUSet": true,
        "PidsLimit": true,
        "IPv4Forwarding": true,
        "Debug": false,
        "LoggingDriver": "",
        "CgroupDriver": "none",
        "NEventsListener": 0,
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": null,
        "GenericResources": [],
        "DockerRootDir": "",
        "Labels": [],
        "ExperimentalBuild": false,
        "Runtimes": {},
        "DefaultRuntime": "",
        "LiveRestoreEnabled": false,
        "ContainerdCommit": { "ID": "" },
        "RuncCommit": { "ID": "" },
        "InitCommit": { "ID": "" },
        "SecurityOptions": [],
        "Warnings": [],
    })
}

fn fields(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}
