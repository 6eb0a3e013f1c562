//! Nodes that are removed while they are down. Nobody can tell them, so they have to find out when
//! they are back.

use skep_proto::{skep::DaemonState, swarmkit::NodeRole};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster};

use super::{remove_node, wait_for_group, wait_for_state};
use crate::managers::support::{
    cluster, cluster_object, create_surely, start, update_cluster, update_node, wait_for_log,
};

/// A swarm with a manager and a worker that are down.
struct Scene {
    cluster: SkepdCluster,
    leader: usize,
    manager: usize,
    worker: Skepd,
    ids: [String; 2],
}

impl Scene {
    async fn new() -> Scene {
        let mut cluster = cluster(3).await;
        let leader = cluster.leader().await.unwrap();
        let manager = (leader + 1) % 3;
        let keeper = &cluster.managers[leader];
        let mut worker = start("worker").await;
        let token = keeper.keys().await.unwrap().worker_join_token;
        worker.join(keeper, &token).await.unwrap();
        create_surely(keeper, "written").await;
        let mut ids = [const { String::new() }; 2];
        for (id, node) in ids.iter_mut().zip([&cluster.managers[manager], &worker]) {
            *id = node.status().await.unwrap().node_id;
        }
        cluster.managers[manager].kill();
        worker.kill();
        Scene { cluster, leader, manager, worker, ids }
    }

    fn keeper(&self) -> &Skepd {
        &self.cluster.managers[self.leader]
    }

    /// `skep node demote` for the manager, then `skep node rm --force` for both.
    async fn remove(&self) {
        let keeper = self.keeper();
        let [manager, worker] = &self.ids;
        keeper
            .wait_for("the demotion to be accepted", SETTLE_LIMIT, async |keeper| {
                update_node(keeper, manager, |spec| spec.set_desired_role(NodeRole::Worker)).await
            })
            .await
            .unwrap();
        wait_for_group(keeper, "the member to be removed", |group| group.members.len() == 2).await;
        remove_node(keeper, manager, true).await;
        remove_node(keeper, worker, true).await;
    }

    async fn restart(&mut self) -> [&Skepd; 2] {
        let manager = &mut self.cluster.managers[self.manager];
        manager.restart().await.unwrap();
        self.worker.restart().await.unwrap();
        [manager, &self.worker]
    }
}

/// "A node was removed by mistake", and "Removed by others".
#[tokio::test]
async fn a_node_that_was_removed_while_it_was_down_learns_of_it_when_it_is_back() {
    let mut scene = Scene::new().await;
    scene.remove().await;
    let [manager, worker] = scene.restart().await;
    for node in [worker, manager] {
        let error = wait_for_state(node, DaemonState::Inactive).await;
        assert!(error.contains("was removed from swarm"), "{}: {error}", node.name());
        wait_for_log(node, &["this node was removed from the swarm"]).await;
        assert!(!node.state_dir().join("certificates").exists());
    }
    let kept = manager.state_dir().join("removed-manager");
    assert!(kept.join("raft/log").exists(), "its log was not kept");
    assert!(kept.join("certificates/swarm-node.key").exists());
}

/// Without its log it has to ask the others for another raft id, and they refuse it before it has a
/// manager that runs.
#[tokio::test]
async fn a_manager_that_was_removed_while_it_was_down_and_has_lost_its_log_learns_of_it() {
    let mut scene = Scene::new().await;
    scene.remove().await;
    let raft = scene.cluster.managers[scene.manager].state_dir().join("raft");
    std::fs::remove_dir_all(raft).unwrap();
    let [manager, _] = scene.restart().await;
    let error = wait_for_state(manager, DaemonState::Inactive).await;
    assert!(error.contains("was removed from swarm"), "{error}");
}

/// "Rotate the root": the rotation does not wait for a node that was removed, which has no
/// certificate of the new root then.
#[tokio::test]
async fn a_node_that_was_removed_while_the_root_was_rotated_says_what_to_do() {
    let mut scene = Scene::new().await;
    let old_root = cluster_object(scene.keeper()).await.root_ca.unwrap().ca_cert;
    update_cluster(scene.keeper(), |request| {
        let spec = request.spec.as_mut().unwrap();
        spec.ca_config.get_or_insert_default().force_rotate += 1;
    })
    .await;
    scene.remove().await;

    scene
        .keeper()
        .wait_for("the rotation to end", SETTLE_LIMIT, async |keeper| {
            let root = cluster_object(keeper).await.root_ca.unwrap();
            if root.root_rotation.is_none() && root.ca_cert != old_root {
                Ok(())
            } else {
                Err("it goes on")
            }
        })
        .await
        .unwrap();

    for node in scene.restart().await {
        let said = node.wait_for("it to say what is wrong", SETTLE_LIMIT, async |node| {
            let status = node.status().await.map_err(|status| status.to_string())?;
            let says = |text: &str| status.error.contains(text);
            if says("root CA") && says("skep swarm leave --force") {
                Ok(())
            } else {
                Err(format!("{status:?}"))
            }
        });
        said.await.unwrap();
        wait_for_log(node, &["skep swarm leave --force"]).await;
    }
}
