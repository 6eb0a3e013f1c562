//! The input of the checks: the swarm at one moment, as plain values.

use std::time::SystemTime;

use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_ctl_operations::cluster::cluster;
use skep_proto::{
    pairing::is_managers_engine,
    role_constraint::as_written,
    skep::{GetStatusRequest, GetStatusResponse},
    swarmkit::{
        Cluster, ListNetworksRequest, ListNodesRequest, ListSecretsRequest, ListServicesRequest,
        ListTasksRequest, ListVolumesRequest, Network, Node, Secret, Service, Task, Volume,
        list_tasks_request::Filters,
    },
};
use tonic::Code;

/// The prefix of the engine version that a Skep node reports.
const SKEP_VERSION: &str = "skep-";

/// The swarm at one moment.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// When the inventory was read, by this machine's clock.
    pub now: SystemTime,
    /// The program whose commands the manager that was asked understands: `docker` or `skep`.
    pub program: &'static str,
    /// Whether the manager that was asked is a skepd without an engine.
    pub is_dedicated: bool,
    /// The cluster object, without keys.
    pub cluster: Cluster,
    /// All nodes.
    pub nodes: Vec<Node>,
    /// All services.
    pub services: Vec<Service>,
    /// All networks.
    pub networks: Vec<Network>,
    /// All cluster volumes.
    pub volumes: Vec<Volume>,
    /// All secrets, without their data.
    pub secrets: Vec<Secret>,
    /// The tasks on managers: their times tell how far the managers' clocks differ.
    pub tasks_on_managers: Vec<Task>,
}

impl Inventory {
    /// Reads it from a manager, stock or ours. Nothing is changed.
    pub async fn gather(connection: &Connection) -> Result<Inventory, Failure> {
        let mut control = connection.control();
        macro_rules! list {
            ($method:ident, $request:expr, $objects:ident) => {{
                let reply = control.$method(connection.request($request)).await;
                let doing = concat!("list ", stringify!($objects));
                reply.map_err(Failure::call(doing))?.into_inner().$objects
            }};
        }
        let nodes = list!(list_nodes, ListNodesRequest::default(), nodes);
        let node_ids = managers(&nodes).map(|node| node.id.clone()).collect();
        let filters = Some(Filters { node_ids, ..Filters::default() });
        let services = list!(list_services, ListServicesRequest::default(), services);
        let daemon = daemon_status(connection).await?;
        Ok(Inventory {
            now: SystemTime::now(),
            program: if daemon.is_some() { "skep" } else { "docker" },
            is_dedicated: daemon.is_some_and(|daemon| daemon.engine_socket.is_empty()),
            cluster: cluster(connection).await?,
            services: services.into_iter().map(as_written).collect(),
            networks: list!(list_networks, ListNetworksRequest::default(), networks),
            volumes: volumes(connection).await?,
            secrets: list!(list_secrets, ListSecretsRequest::default(), secrets),
            tasks_on_managers: list!(list_tasks, ListTasksRequest { filters }, tasks),
            nodes,
        })
    }

    /// Returns the managers that are Docker Engines. A takeover makes them workers.
    pub fn stock_managers(&self) -> impl Iterator<Item = &Node> {
        managers(&self.nodes).filter(|node| !is_skep(node))
    }

    /// Returns the stock managers without a paired Skep manager. Their machines stop being
    /// managers.
    pub fn unpaired_managers(&self) -> impl Iterator<Item = &Node> {
        self.stock_managers().filter(|node| !is_managers_engine(node))
    }
}

/// Returns the nodes that are members of the raft group.
pub fn managers(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes.iter().filter(|node| node.manager_status.is_some())
}

/// Returns the version of the node's engine, or an empty string if it has never reported one.
pub fn engine_version(node: &Node) -> &str {
    let engine = node.description.as_ref().and_then(|description| description.engine.as_ref());
    engine.map_or("", |engine| &engine.engine_version)
}

/// Whether the node is a skepd, which runs no containers.
pub fn is_skep(node: &Node) -> bool {
    engine_version(node).starts_with(SKEP_VERSION)
}

/// Stock managers do not have the service that is asked for here.
async fn daemon_status(connection: &Connection) -> Result<Option<GetStatusResponse>, Failure> {
    let request = connection.request(GetStatusRequest {});
    match connection.daemon().get_status(request).await {
        Ok(status) => Ok(Some(status.into_inner())),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(Failure::call("ask the manager what it is")(status)),
    }
}

/// Managers before Docker 23 have no cluster volumes, and no method that lists them.
async fn volumes(connection: &Connection) -> Result<Vec<Volume>, Failure> {
    let request = connection.request(ListVolumesRequest::default());
    match connection.control().list_volumes(request).await {
        Ok(reply) => Ok(reply.into_inner().volumes),
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(Failure::call("list volumes")(status)),
    }
}
