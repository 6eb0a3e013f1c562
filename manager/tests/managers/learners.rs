//! New managers that die or freeze while they join. They have no vote yet, so the others go on.

use std::time::Duration;

use skep_proto::{
    skep::{GetRaftStatusRequest, JoinRequest},
    swarmkit::NodeRole,
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions};

use crate::managers::support::{cluster, create, create_surely, skepd, start, update_node};

/// Delay of what others send to the joiner, and of its answers. It takes seconds to connect, so it
/// stays a learner meanwhile.
const DELAY: Duration = Duration::from_millis(300);

/// Begins to join a new manager, and returns when it is a learner.
async fn learner(cluster: &SkepdCluster) -> Skepd {
    let options =
        SkepdOptions { delay: Some(DELAY..=DELAY), ..SkepdOptions::new(skepd(), "joiner") };
    let joiner = Skepd::start(options).await.unwrap();
    let first = &cluster.managers[0];
    let request = JoinRequest {
        remote_addrs: vec![first.addr().to_string()],
        token: first.keys().await.unwrap().manager_join_token,
        ..Default::default()
    };
    let mut client = joiner.daemon_client();
    // The test ends this call, or does without its answer.
    tokio::spawn(async move { client.join(request).await });
    first
        .wait_for("the joiner to be a learner", SETTLE_LIMIT, async |first| {
            let status = first.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
            let members = status.map_err(|s| s.to_string())?.into_inner().members;
            let found = members.iter().any(|member| member.learner);
            if found { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await
        .unwrap();
    joiner
}

#[tokio::test]
async fn a_single_manager_goes_on_when_a_joiner_dies() {
    let cluster = cluster(1).await;
    let mut joiner = learner(&cluster).await;
    joiner.kill();
    let first = &cluster.managers[0];
    create(first, "without-the-joiner").await.unwrap();
    let nodes = first.nodes().await.unwrap();
    let managers = nodes.iter().filter(|node| node.manager_status.is_some()).count();
    assert_eq!(managers, 1, "it is no manager before it votes");

    // The joiner continues by itself after its restart.
    joiner.set_delay(Duration::ZERO..=Duration::ZERO);
    joiner.restart().await.unwrap();
    first.wait_until_ready(2, 2).await.unwrap();
    create_surely(&joiner, "with-it").await;
}

#[tokio::test]
async fn two_managers_go_on_while_a_joiner_is_frozen() {
    let cluster = cluster(2).await;
    let joiner = learner(&cluster).await;
    joiner.freeze();
    for manager in &cluster.managers {
        create(manager, manager.name()).await.unwrap();
    }
    joiner.thaw();
    joiner.set_delay(Duration::ZERO..=Duration::ZERO);
    joiner.wait_until_active().await.unwrap();
    cluster.managers[0].wait_until_ready(3, 3).await.unwrap();
}

/// "Add": a worker that is promoted has its vote when it is listed as a manager.
#[tokio::test]
async fn a_promoted_worker_counts_once_it_is_a_manager() {
    let mut cluster = cluster(2).await;
    let worker = start("worker").await;
    let first = &cluster.managers[0];
    let token = first.keys().await.unwrap().worker_join_token;
    let joined = worker.join(first, &token).await.unwrap();
    let promote = |spec: &mut skep_proto::swarmkit::NodeSpec| {
        spec.set_desired_role(NodeRole::Manager);
    };
    update_node(first, &joined.node_id, promote).await.unwrap();
    first.wait_until_ready(3, 3).await.unwrap();
    cluster.managers[0].kill();
    create_surely(&worker, "two-of-three").await;
}
