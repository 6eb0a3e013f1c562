//! A node that is promoted and demoted repeatedly.

use std::collections::BTreeSet;

use skep_proto::{skep::GetRaftStatusResponse, swarmkit::NodeRole};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use super::wait_for_group;
use crate::managers::support::{cluster, create_surely, names, update_node};

/// Number of role changes; `SKEP_TEST_ROLE_CHANGES=100` for the long run.
fn role_changes() -> usize {
    let set = std::env::var("SKEP_TEST_ROLE_CHANGES").ok();
    set.map_or(4, |text| text.parse().expect("SKEP_TEST_ROLE_CHANGES is a number"))
}

async fn set_role(keeper: &Skepd, node_id: &str, role: NodeRole) {
    keeper
        .wait_for("the change of role to be accepted", SETTLE_LIMIT, async |keeper| {
            update_node(keeper, node_id, |spec| spec.set_desired_role(role)).await
        })
        .await
        .unwrap();
}

/// The raft ID of a node, if it is a member.
fn member(group: &GetRaftStatusResponse, node_id: &str) -> Option<u64> {
    group.members.iter().find(|member| member.node_id == node_id).map(|member| member.raft_id)
}

/// The node is demoted directly after its admission, while it still receives the cluster's state.
#[tokio::test]
async fn after_many_role_changes_a_node_has_the_last_requested_role() {
    let cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let (keeper, changing) = (&cluster.managers[leader], &cluster.managers[(leader + 1) % 3]);
    let node_id = changing.status().await.unwrap().node_id;
    let mut raft_ids = BTreeSet::new();
    let mut written = BTreeSet::new();
    for change in 0..role_changes() {
        set_role(keeper, &node_id, NodeRole::Worker).await;
        let gone = |group: &GetRaftStatusResponse| member(group, &node_id).is_none();
        wait_for_group(keeper, "the node to leave the group", gone).await;
        changing
            .wait_for("the certificate of a worker", SETTLE_LIMIT, async |changing| {
                let status = changing.status().await.map_err(|status| status.to_string())?;
                if status.role == "swarm-worker" { Ok(()) } else { Err(status.role) }
            })
            .await
            .unwrap();
        set_role(keeper, &node_id, NodeRole::Manager).await;
        let back = |group: &GetRaftStatusResponse| member(group, &node_id).is_some();
        let group = wait_for_group(keeper, "the node to join the group", back).await;
        assert!(raft_ids.insert(member(&group, &node_id)), "a raft id came back");
        let name = format!("written-{change}");
        create_surely(keeper, &name).await;
        written.insert(name);
    }
    keeper.wait_until_ready(3, 3).await.unwrap();
    assert_eq!(names(changing).await, written);
}
