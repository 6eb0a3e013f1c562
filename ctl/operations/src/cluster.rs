//! The cluster object, and updates with retries on version conflicts.

use skep_client::machines;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, is_out_of_sequence},
};
use skep_proto::{
    skep::ManagerSupport,
    swarmkit::{
        Cluster, ClusterSpec, KeyRotation, ListClustersRequest, Node, NodeSpec,
        UpdateClusterRequest, UpdateNodeRequest,
    },
};

/// Maximum number of attempts of an update. Each conflict means that another update succeeded, so a
/// few are enough.
const UPDATE_ATTEMPTS_MAX: usize = 10;

/// Label of the cluster's spec that says how the raft group ticks; skepd reads it. Without it the
/// group ticks as SwarmKit does.
pub const TIMING_LABEL: &str = "skep.raft.timing";
/// The value of the timing label that selects fast raft ticks, which stock managers cannot follow.
const TIMING_FAST: &str = "fast";

/// Returns whether the cluster's timing label selects fast raft ticks.
pub fn has_fast_timing(cluster: &Cluster) -> bool {
    let annotations = cluster.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.and_then(|a| a.labels.get(TIMING_LABEL)).is_some_and(|value| value == TIMING_FAST)
}

/// Lets the raft group tick fast, or as SwarmKit does.
pub fn set_fast_timing(spec: &mut ClusterSpec, fast: bool) {
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    if fast {
        labels.insert(TIMING_LABEL.into(), TIMING_FAST.into())
    } else {
        labels.remove(TIMING_LABEL)
    };
}

/// Fetches the cluster that the daemon belongs to.
pub async fn cluster(connection: &Connection) -> Result<Cluster, Failure> {
    let request = connection.request(ListClustersRequest::default());
    let reply = connection.control().list_clusters(request).await;
    let clusters = reply.map_err(Failure::call("read the swarm"))?.into_inner().clusters;
    let doing = || "read the swarm".to_owned();
    clusters.into_iter().next().ok_or(Failure::Incomplete { doing: doing(), missing: "cluster" })
}

/// Changes the cluster's spec with `change`, which may run several times, and rotates what
/// `rotation` says.
pub async fn update_cluster(
    connection: &Connection,
    rotation: KeyRotation,
    mut change: impl FnMut(&mut ClusterSpec),
) -> Result<Cluster, Failure> {
    let doing = "update the swarm";
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        let current = cluster(connection).await?;
        let mut spec = current.spec.unwrap_or_default();
        change(&mut spec);
        let request = connection.request(UpdateClusterRequest {
            cluster_id: current.id,
            cluster_version: current.meta.and_then(|m| m.version),
            spec: Some(spec),
            rotation: Some(rotation),
        });
        match connection.control().update_cluster(request).await {
            Ok(reply) => {
                let missing = Failure::Incomplete { doing: doing.into(), missing: "cluster" };
                return reply.into_inner().cluster.ok_or(missing);
            }
            Err(status) if is_out_of_sequence(&status) => {}
            Err(status) => return Err(Failure::call(doing)(status)),
        }
    }
    Err(Failure::Contended { doing: doing.into(), attempts: UPDATE_ATTEMPTS_MAX })
}

/// Changes a node's spec with `change`, which may run several times and says whether there is
/// anything to change. Gives whether the node was changed.
pub async fn update_node(
    mut connection: &Connection,
    node: Node,
    mut change: impl FnMut(&mut NodeSpec) -> bool,
) -> Result<bool, Failure> {
    let doing = || format!("update node {}", skep_objects::names::hostname(&node));
    let mut current = node.clone();
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        let mut spec = current.spec.take().unwrap_or_default();
        if !change(&mut spec) {
            return Ok(false);
        }
        let request = UpdateNodeRequest {
            node_id: node.id.clone(),
            node_version: current.meta.take().and_then(|m| m.version),
            spec: Some(spec),
        };
        match machines::update(&mut connection, request).await {
            Ok(()) => return Ok(true),
            Err(status) if is_out_of_sequence(&status) => {}
            Err(status) => return Err(Failure::call(doing())(status)),
        }
        let reply = machines::get(&mut connection, &node.id).await;
        let reply = reply.map_err(|s| Failure::call(doing())(s))?;
        current = reply.ok_or(Failure::Incomplete { doing: doing(), missing: "node" })?;
    }
    Err(Failure::Contended { doing: doing(), attempts: UPDATE_ATTEMPTS_MAX })
}

/// Lists the pinned volumes. Under a stock leader there are none.
pub async fn pinned_volumes(
    connection: &Connection,
) -> Result<Vec<skep_proto::skep::LocalVolume>, Failure> {
    let mut volumes =
        match connection.volumes().list_local_volumes(connection.request(Default::default())).await
        {
            Err(status) if status.code() == tonic::Code::Unimplemented => Vec::new(),
            reply => reply.map_err(Failure::call("list volumes"))?.into_inner().volumes,
        };
    volumes.retain(|volume| volume.pin.is_some());
    Ok(volumes)
}

/// Returns what the managers can do: `All`, `LeaderOnly` or `StockLeader`.
pub async fn manager_support(connection: &Connection) -> Result<ManagerSupport, Failure> {
    let mut support = connection.status().await?.manager_support();
    if support == ManagerSupport::NoLeader {
        // A call to the leader waits for an election, or fails with the reason.
        cluster(connection).await?;
        support = connection.status().await?.manager_support();
    }
    Ok(match support {
        // The leader still refuses what the swarm cannot do.
        ManagerSupport::Unspecified => ManagerSupport::All,
        ManagerSupport::NoLeader => ManagerSupport::StockLeader,
        known => known,
    })
}
