//! Helpers for tests with stock managers: engines that manage a swarm, and `skepd` processes beside
//! them.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_ca::connect;
use skep_proto::{
    skep::JoinRequest,
    swarmkit::{ListClustersRequest, UpdateClusterRequest, control_client::ControlClient},
};
use skep_testkit::{
    docker_hosts::DockerHost,
    skepd_process::{Skepd, SkepdError, SkepdOptions},
    writers::create_config,
};
use tonic::{Status, transport::Channel};

use crate::docker::support::{ENGINE_LIMIT, PLAIN, Swarm, docker, swarm_info, swarm_of};

/// The port of managers in their own namespaces.
const SWARM_PORT: u16 = 2377;
/// Concurrent writers for many objects.
const WRITERS: usize = 16;
/// Entries that a stock leader keeps for slow followers after a snapshot.
const KEPT_ENTRIES: usize = 500;

/// Starts engines: `managers` of them form a swarm, the others are not part of one. `None` if
/// engines cannot run here.
pub async fn stock_swarm(managers: usize, others: usize) -> Option<Swarm> {
    let swarm = swarm_of(0, &vec![PLAIN; managers + others]).await?;
    let (first, members) = (swarm.engine(0), &swarm.engines.hosts()[1..managers]);
    docker(first, &["swarm", "init", "--advertise-addr", &first.addr().to_string()]).unwrap();
    for engine in members {
        join_engine(engine, &manager_addr(first), &join_token(first, "manager"));
    }
    Some(swarm)
}

impl Swarm {
    /// Starts `skepd` in a namespace beside the engines. It is not part of a swarm. Drop it before
    /// the engines.
    pub async fn start_skepd(&mut self, hostname: &str) -> Skepd {
        Skepd::start(self.skepd_options(hostname)).await.unwrap()
    }

    /// The options of [`start_skepd`](Self::start_skepd).
    pub fn skepd_options(&mut self, hostname: &str) -> SkepdOptions {
        let host = self.engines.subnet().add_host().unwrap();
        SkepdOptions::new(env!("CARGO_BIN_EXE_skepd"), hostname).on(host)
    }
}

/// The address of an engine that is a manager, for other nodes.
pub fn manager_addr(engine: &DockerHost) -> String {
    format!("{}:{SWARM_PORT}", engine.addr())
}

/// The join token of a stock manager, for `worker` or `manager`.
pub fn join_token(manager: &DockerHost, role: &str) -> String {
    docker(manager, &["swarm", "join-token", "--quiet", role]).unwrap().trim().to_owned()
}

/// Joins an engine to the swarm of any manager.
pub fn join_engine(engine: &DockerHost, remote: &str, token: &str) {
    let own = engine.addr().to_string();
    docker(engine, &["swarm", "join", "--advertise-addr", &own, "--token", token, remote]).unwrap();
}

/// Joins `skepd` to the swarm of a stock manager as a manager, and waits until it is active.
pub async fn join_as_manager(skepd: &Skepd, manager: &DockerHost) -> Result<(), SkepdError> {
    let request = JoinRequest {
        remote_addrs: vec![manager_addr(manager)],
        token: join_token(manager, "manager"),
        ..JoinRequest::default()
    };
    skepd.join_with(request).await.map(drop)
}

/// Runs `docker node promote` or `docker node demote` for an engine, and waits for the new role.
pub async fn change_role(manager: &DockerHost, change: &str, engine: &DockerHost) {
    docker(manager, &["node", change, engine.name()]).unwrap();
    wait_for_role(engine, change == "promote").await;
}

/// Waits until an engine is a manager, or is not one any more.
pub async fn wait_for_role(engine: &DockerHost, manager: bool) {
    skep_testkit::wait::until("the engine's new role", ENGINE_LIMIT, async || {
        let info = swarm_info(engine);
        let done = info["LocalNodeState"] == "active" && info["ControlAvailable"] == manager;
        if done { Ok(()) } else { Err(info) }
    })
    .await
    .unwrap();
}

/// The Control service of a stock manager, which forwards to the leader.
pub fn control(manager: &DockerHost) -> ControlClient<Channel> {
    let channel = connect::unix_tls(&manager.control_socket());
    ControlClient::new(channel).max_decoding_message_size(usize::MAX)
}

/// Creates `count` small configs whose names begin with `prefix`.
pub async fn create_configs(
    control: &ControlClient<Channel>,
    prefix: &str,
    count: usize,
) -> Result<(), Status> {
    let create = async |number| create_config(control, &format!("{prefix}-{number}"), "x").await;
    stream::iter(0..count).map(create).buffer_unordered(WRITERS).try_collect().await
}

/// Writes enough for a stock leader to take a snapshot and drop the beginning of the log. New
/// members then need the snapshot.
pub async fn compact_log(leader: &DockerHost) {
    let control = control(leader);
    create_configs(&control, "before-compaction", KEPT_ENTRIES + 60).await.unwrap();
    docker(leader, &["swarm", "update", "--snapshot-interval", "10"]).unwrap();
    create_configs(&control, "after-compaction", 15).await.unwrap();
}

/// Makes all managers take a snapshot after this many entries, and keep no more of the log: a
/// member that was away then needs a snapshot.
pub async fn keep_short_log(control: &ControlClient<Channel>, entries: u64) {
    let mut control = control.clone();
    let listed = control.list_clusters(ListClustersRequest::default()).await.unwrap();
    let cluster = listed.into_inner().clusters.remove(0);
    let mut spec = cluster.spec.unwrap();
    let raft = spec.raft.get_or_insert_default();
    raft.snapshot_interval = entries;
    raft.log_entries_for_slow_followers = entries;
    let request = UpdateClusterRequest {
        cluster_id: cluster.id,
        cluster_version: cluster.meta.and_then(|meta| meta.version),
        spec: Some(spec),
        rotation: None,
    };
    control.update_cluster(request).await.unwrap();
}
