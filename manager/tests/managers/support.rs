//! Helpers for the cluster tests: the program, and objects to write and find.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output, Stdio},
};

use skep_proto::{
    skep::GetRaftStatusRequest,
    swarmkit::{
        Annotations, Cluster, ConfigSpec, CreateConfigRequest, ListClustersRequest,
        ListConfigsRequest, NodeSpec, UpdateClusterRequest, UpdateNodeRequest,
    },
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions};
use tokio::task::block_in_place;
use tonic::{Code, Request, Status};

/// The `skepd` program.
pub fn skepd() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_skepd"))
}

/// Starts a daemon that is not part of a swarm yet.
pub async fn start(name: &str) -> Skepd {
    Skepd::start(SkepdOptions::new(skepd(), name)).await.unwrap()
}

/// Forms a cluster with this many managers.
pub async fn cluster(managers: usize) -> SkepdCluster {
    SkepdCluster::form(skepd(), managers).await.unwrap()
}

/// The raft ID of a manager.
pub async fn raft_id(manager: &Skepd) -> u64 {
    manager
        .wait_for("its raft node to answer", SETTLE_LIMIT, async |manager| {
            let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
            status.map(|status| status.into_inner().raft_id).map_err(|s| s.to_string())
        })
        .await
        .unwrap()
}

/// Creates a config with this name.
pub async fn create(manager: &Skepd, name: &str) -> Result<(), Status> {
    let spec = ConfigSpec {
        annotations: Some(Annotations { name: name.to_owned(), ..Default::default() }),
        data: "payload".into(),
        ..Default::default()
    };
    let mut request = Request::new(CreateConfigRequest { spec: Some(spec) });
    request.set_timeout(SETTLE_LIMIT);
    manager.control_client().create_config(request).await.map(drop)
}

/// Creates a config, and retries until it certainly exists.
pub async fn create_surely(manager: &Skepd, name: &str) {
    manager
        .wait_for("a write to be taken", SETTLE_LIMIT, async |manager| {
            match create(manager, name).await {
                Ok(()) => Ok(()),
                // An earlier attempt succeeded, but its answer was lost.
                Err(status) if status.code() == Code::AlreadyExists => Ok(()),
                Err(status) => Err(status.to_string()),
            }
        })
        .await
        .unwrap();
}

/// The names of all configs, which must be unique.
pub async fn names(manager: &Skepd) -> BTreeSet<String> {
    let listed = manager
        .wait_for("the configs to be listed", SETTLE_LIMIT, async |manager| {
            let request = ListConfigsRequest::default();
            manager.control_client().list_configs(request).await.map_err(|s| s.to_string())
        })
        .await
        .unwrap()
        .into_inner()
        .configs;
    let count = listed.len();
    let names: BTreeSet<_> =
        listed.into_iter().map(|config| config.spec.unwrap().annotations.unwrap().name).collect();
    assert_eq!(names.len(), count, "a config is there twice");
    names
}

/// The cluster object as operators see it.
pub async fn cluster_object(manager: &Skepd) -> Cluster {
    let request = ListClustersRequest::default();
    let response = manager.control_client().list_clusters(request).await.unwrap();
    response.into_inner().clusters.remove(0)
}

/// Updates the cluster object, and retries after a conflict.
pub async fn update_cluster(manager: &Skepd, change: impl Fn(&mut UpdateClusterRequest)) {
    manager
        .wait_for("the cluster to be updated", SETTLE_LIMIT, async |manager| {
            let cluster = cluster_object(manager).await;
            let mut request = UpdateClusterRequest {
                cluster_id: cluster.id,
                cluster_version: cluster.meta.and_then(|meta| meta.version),
                spec: cluster.spec,
                rotation: None,
            };
            change(&mut request);
            manager.control_client().update_cluster(request).await.map_err(|s| s.to_string())
        })
        .await
        .unwrap();
}

/// Updates the spec of a node.
pub async fn update_node(
    manager: &Skepd,
    node_id: &str,
    change: impl Fn(&mut NodeSpec),
) -> Result<(), Status> {
    let nodes = manager.nodes().await?;
    let node = nodes.into_iter().find(|node| node.id == node_id).expect("the node is listed");
    let mut spec = node.spec.unwrap();
    change(&mut spec);
    let request = UpdateNodeRequest {
        node_id: node_id.to_owned(),
        node_version: node.meta.and_then(|meta| meta.version),
        spec: Some(spec),
    };
    manager.control_client().update_node(request).await.map(drop)
}

/// Runs `skep` against a manager.
pub fn skep(manager: &Skepd, words: &[&str]) -> Output {
    let program = skepd().with_file_name("skep");
    assert!(program.is_file(), "skep is not built: `cargo build -p skep`, or test the workspace");
    let mut command = Command::new(program);
    command
        .args(words)
        .env_clear()
        .env("SKEP_SOCKET", manager.control())
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .stdin(Stdio::null());
    block_in_place(|| command.output()).unwrap()
}

/// Like [`skep`], for a command that succeeds. Returns its output.
pub fn skep_succeeds(manager: &Skepd, words: &[&str]) -> String {
    let output = skep(manager, words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Waits for a log line that contains all of these texts. Logging is asynchronous, so it can lag
/// behind the state.
pub async fn wait_for_log(manager: &Skepd, texts: &[&str]) {
    let found = manager.wait_for("a log line", SETTLE_LIMIT, async |manager| {
        let log = std::fs::read_to_string(manager.log_path()).map_err(|error| error.to_string())?;
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        log.lines().any(has_all).then_some(()).ok_or(format!("none has {texts:?}"))
    });
    found.await.unwrap();
}
