//! Managers that are demoted or removed: the quorum is protected, raft IDs are never reused, and
//! removed managers can join again.

use std::path::Path;

use skep_proto::{
    skep::{DaemonState, LeaveRequest},
    swarmkit::{NodeRole, RemoveNodeRequest},
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};
use tonic::Code;

use crate::managers::support::{cluster, create_surely, names, raft_id, start, update_node};

async fn node_id(manager: &Skepd) -> String {
    manager.status().await.unwrap().node_id
}

async fn wait_for_role(manager: &Skepd, role: &str) {
    manager
        .wait_for("its role to change", SETTLE_LIMIT, async |manager| {
            let status = manager.status().await.map_err(|s| s.to_string())?;
            if status.role == role { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn a_demoted_manager_becomes_a_worker_and_gets_a_new_raft_id_when_promoted() {
    let cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let demoted = &cluster.managers[(leader + 1) % 3];
    let keeper = &cluster.managers[leader];
    let (id, old_raft_id) = (node_id(demoted).await, raft_id(demoted).await);
    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Worker)).await.unwrap();
    wait_for_role(demoted, "swarm-worker").await;
    keeper.wait_until_ready(3, 2).await.unwrap();
    demoted
        .wait_for("its raft log to be set aside", SETTLE_LIMIT, async |manager| {
            if manager.state_dir().join("raft").exists() { Err("it is there") } else { Ok(()) }
        })
        .await
        .unwrap();
    let status = demoted.nodes().await.unwrap_err();
    assert!(status.message().contains("not a swarm manager"), "{status}");

    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Manager)).await.unwrap();
    wait_for_role(demoted, "swarm-manager").await;
    keeper.wait_until_ready(3, 3).await.unwrap();
    assert_ne!(raft_id(demoted).await, old_raft_id, "a removed raft id came back");
}

#[tokio::test]
async fn a_manager_that_is_demoted_and_promoted_while_down_waits_for_no_worker_certificate() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let [keeper, demoted] = cluster.managers.get_disjoint_mut([leader, (leader + 1) % 3]).unwrap();
    let (id, old_raft_id) = (node_id(demoted).await, raft_id(demoted).await);
    demoted.kill();
    for role in [NodeRole::Worker, NodeRole::Manager] {
        update_node(keeper, &id, |spec| spec.set_desired_role(role)).await.unwrap();
        let has_role = async |keeper: &Skepd| {
            let nodes = keeper.nodes().await.map_err(|status| status.to_string())?;
            let found = nodes.into_iter().find(|node| node.id == id && node.role() == role);
            found.ok_or("it has the other role".to_owned())
        };
        keeper.wait_for("the role to change", SETTLE_LIMIT, has_role).await.unwrap();
    }
    demoted.restart().await.unwrap();
    keeper.wait_until_ready(3, 3).await.unwrap();
    demoted.wait_until_ready(3, 3).await.unwrap();
    assert_ne!(raft_id(demoted).await, old_raft_id);
    assert!(!demoted.log().contains("still has a manager certificate"));
}

#[tokio::test]
async fn the_leader_can_be_demoted() {
    let cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let keeper = &cluster.managers[(leader + 1) % 3];
    let id = node_id(&cluster.managers[leader]).await;
    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Worker)).await.unwrap();
    wait_for_role(&cluster.managers[leader], "swarm-worker").await;
    keeper.wait_until_ready(3, 2).await.unwrap();
    create_surely(keeper, "after").await;
}

#[tokio::test]
async fn a_removal_that_would_lose_the_quorum_is_refused_with_numbers() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let (down, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = node_id(&cluster.managers[other]).await;
    cluster.managers[down].kill();
    let keeper = &cluster.managers[leader];
    // The leader has to notice first that a manager is down.
    keeper
        .wait_for("the demotion to be refused", SETTLE_LIMIT, async |keeper| {
            let demote = update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Worker));
            match demote.await {
                Err(status) if status.message().contains("loss of quorum") => {
                    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
                    Ok(())
                }
                Err(status) => Err(status.to_string()),
                // Accepted before the leader noticed: revert it, and check again.
                Ok(()) => {
                    let promote = |spec: &mut skep_proto::swarmkit::NodeSpec| {
                        spec.set_desired_role(NodeRole::Manager);
                    };
                    let _ = update_node(keeper, &id, promote).await;
                    Err("the demotion was accepted".to_owned())
                }
            }
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn the_last_manager_cannot_be_demoted_and_leaves_only_by_force() {
    let cluster = cluster(1).await;
    let only = &cluster.managers[0];
    let id = node_id(only).await;
    let demote = update_node(only, &id, |spec| spec.set_desired_role(NodeRole::Worker)).await;
    let status = demote.unwrap_err();
    assert!(status.message().contains("last manager"), "{status}");
    let status = only.daemon_client().leave(LeaveRequest { force: false }).await.unwrap_err();
    assert!(status.message().contains("last manager"), "{status}");
    only.daemon_client().leave(LeaveRequest { force: true }).await.unwrap();
    assert_eq!(only.status().await.unwrap().state(), DaemonState::Inactive);
    assert!(!only.state_dir().join("certificates").exists());
    only.init().await.unwrap();
}

/// The managers that remove one may have lost what it still has.
#[tokio::test]
async fn the_log_of_a_removed_manager_is_kept_until_it_joins_again() {
    let cluster = cluster(3).await;
    create_surely(&cluster.managers[0], "precious").await;
    let leader = cluster.leader().await.unwrap();
    let removed = &cluster.managers[(leader + 1) % 3];
    let keeper = &cluster.managers[leader];
    let id = node_id(removed).await;
    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Worker)).await.unwrap();
    keeper.wait_until_ready(3, 2).await.unwrap();
    let kept = removed.state_dir().join("removed-manager");
    removed
        .wait_for("its log to be set aside", SETTLE_LIMIT, async |_| {
            if kept.join("raft/log").exists() { Ok(()) } else { Err("it is not there") }
        })
        .await
        .unwrap();

    // The kept folder is a complete state folder.
    let mut rescuer = start("rescuer").await;
    rescuer.kill();
    std::fs::remove_dir_all(rescuer.state_dir()).unwrap();
    copy_folder(&kept, &rescuer.state_dir());
    rescuer.options().arguments.push("--force-new-cluster".into());
    rescuer.restart().await.unwrap();
    create_surely(&rescuer, "after").await;
    assert_eq!(names(&rescuer).await, ["after", "precious"].map(str::to_owned).into());

    wait_for_role(removed, "swarm-worker").await;
    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Manager)).await.unwrap();
    keeper.wait_until_ready(3, 3).await.unwrap();
    removed
        .wait_for("what was kept to be deleted", SETTLE_LIMIT, async |_| {
            if kept.exists() { Err("it is there") } else { Ok(()) }
        })
        .await
        .unwrap();
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &target)
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[tokio::test]
async fn a_removed_node_deletes_its_state_and_can_join_again() {
    let cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let removed = &cluster.managers[(leader + 1) % 3];
    let keeper = &cluster.managers[leader];
    let id = node_id(removed).await;
    let request = RemoveNodeRequest { node_id: id.clone(), force: true };
    let status = keeper.control_client().remove_node(request.clone()).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition, "a member must be demoted first: {status}");

    update_node(keeper, &id, |spec| spec.set_desired_role(NodeRole::Worker)).await.unwrap();
    keeper.wait_until_ready(3, 2).await.unwrap();
    keeper.control_client().remove_node(request).await.unwrap();
    removed
        .wait_for("the removed node to notice", SETTLE_LIMIT, async |manager| {
            let status = manager.status().await.map_err(|s| s.to_string())?;
            match status.state() {
                DaemonState::Inactive => Ok(()),
                _ => Err(format!("{status:?}")),
            }
        })
        .await
        .unwrap();
    assert!(!removed.state_dir().join("certificates").exists());
    let token = keeper.keys().await.unwrap().manager_join_token;
    let joined = removed.join(keeper, &token).await.unwrap();
    assert_ne!(joined.node_id, id);
    keeper.wait_until_ready(3, 3).await.unwrap();
}
