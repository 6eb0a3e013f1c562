//! A daemon that starts with a copy of a manager's state folder.

use std::process::Command;

use skep_proto::skep::GetRaftStatusRequest;
use skep_testkit::{
    command::run,
    skepd_process::{SETTLE_LIMIT, Skepd},
};

use crate::managers::support::{cluster, create_surely, raft_id, skep, skep_succeeds, start};

/// Copies the state folder while the original is frozen, as a snapshot of its disk would. The clone
/// is not started.
async fn clone_of(original: &Skepd) -> Skepd {
    let mut clone = start("clone").await;
    clone.stop().await.unwrap();
    original.freeze();
    run(Command::new("cp").arg("-aT").arg(original.state_dir()).arg(clone.state_dir())).unwrap();
    original.thaw();
    clone
}

async fn wait_for_original(clone: &Skepd, original: &Skepd) {
    let named = clone.wait_for("the clone to name the original", SETTLE_LIMIT, async |clone| {
        let status = clone.status().await.map_err(|status| status.to_string())?;
        let is_named = status.original == original.addr().to_string();
        if is_named { Ok(()) } else { Err(format!("{status:?}")) }
    });
    named.await.unwrap();
}

/// Lists the members of the raft group, with their addresses.
async fn seats(manager: &Skepd) -> Vec<(u64, String)> {
    let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
    let members = status.unwrap().into_inner().members;
    members.into_iter().map(|member| (member.raft_id, member.addr)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_neither_moves_nor_removes_the_original() {
    let cluster = cluster(3).await;
    let (other, original) = (&cluster.managers[0], &cluster.managers[2]);
    let before = seats(other).await;
    let mut clone = clone_of(original).await;

    clone.restart().await.unwrap();
    wait_for_original(&clone, original).await;
    let moved = skep(&clone, &["swarm", "set-address", "127.0.0.1"]);
    assert!(String::from_utf8_lossy(&moved.stderr).contains("is a clone"), "{moved:?}");

    assert!(skep_succeeds(&clone, &["status"]).contains("skep swarm leave\n"));
    skep_succeeds(&clone, &["swarm", "leave"]);
    clone.join(other, &other.keys().await.unwrap().worker_join_token).await.unwrap();

    create_surely(original, "after").await;
    assert_eq!(seats(other).await, before);
    assert_eq!(other.nodes().await.unwrap().len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clone_of_the_only_manager_waits_until_it_is_made_a_swarm_of_its_own() {
    let mut cluster = cluster(1).await;
    let original = &mut cluster.managers[0];
    let seat = raft_id(original).await;
    let mut clone = clone_of(original).await;
    clone.restart().await.unwrap();
    wait_for_original(&clone, original).await;

    // After a power cut, the clone is the first to start.
    original.kill();
    clone.kill();
    clone.restart().await.unwrap();
    wait_for_original(&clone, original).await;

    let addr = clone.addr().to_string();
    skep_succeeds(&clone, &["swarm", "init", "--force-new-cluster", "--advertise-addr", &addr]);
    create_surely(&clone, "of-the-clone").await;
    assert_eq!(seats(&clone).await, [(seat, addr)]);
}
