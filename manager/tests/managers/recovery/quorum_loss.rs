//! A majority of the managers is lost, one is made the whole cluster, and then the others return.

use std::time::Duration;

use skep_proto::skep::{DaemonState, InitRequest};
use skep_testkit::{skepd_process::Skepd, writers::Writers};

use super::{unlock, wait_for_group, wait_for_state};
use crate::managers::support::{cluster, create_surely, names, raft_id, skep, start};

/// A removed manager waits half a minute for a worker certificate before it joins again.
const BACK_LIMIT: Duration = Duration::from_secs(120);

/// "Quorum lost", on a locked swarm. The returning managers are a majority of the old group.
#[tokio::test]
async fn lost_managers_that_return_join_the_surviving_one() {
    let mut left = start("manager-1").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let keys = left.init_with(settings).await.unwrap();
    let mut lost = [start("manager-2").await, start("manager-3").await];
    for manager in &lost {
        manager.join(&left, &keys.manager_join_token).await.unwrap();
    }
    create_surely(&left, "before").await;
    let old_raft_ids = [raft_id(&lost[0]).await, raft_id(&lost[1]).await];
    for manager in [&mut left].into_iter().chain(&mut lost) {
        manager.kill();
    }

    left.options().arguments.push("--force-new-cluster".into());
    restart_unlocked(&mut left, &keys.unlock_key).await;
    let alone = wait_for_group(&left, "to be alone", |group| group.members.len() == 1).await;
    assert_eq!(alone.removed_members, 2);
    create_surely(&left, "alone").await;
    left.stop().await.unwrap();
    left.options().arguments.pop();
    restart_unlocked(&mut left, &keys.unlock_key).await;
    create_surely(&left, "after").await;

    for manager in &mut lost {
        restart_unlocked(manager, &keys.unlock_key).await;
    }
    left.wait_for("the others to join", BACK_LIMIT, async |left| {
        let nodes = left.nodes().await.map_err(|status| status.to_string())?;
        let managers = nodes.iter().filter(|node| node.manager_status.is_some()).count();
        if managers == 3 { Ok(()) } else { Err(format!("{managers} managers")) }
    })
    .await
    .unwrap();
    for manager in &lost {
        assert!(!old_raft_ids.contains(&raft_id(manager).await), "a raft id came back");
        assert_eq!(names(manager).await, ["before", "alone", "after"].map(str::to_owned).into());
        let kept = manager.state_dir().join("removed-manager/raft/log");
        assert!(kept.exists(), "its old log is not kept");
    }
}

async fn restart_unlocked(manager: &mut Skepd, key: &str) {
    manager.restart().await.unwrap();
    wait_for_state(manager, DaemonState::Locked).await;
    unlock(manager, key).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivor_with_the_longest_log_keeps_every_acknowledged_write() {
    let mut cluster = cluster(3).await;
    // The leader needs this follower for every write.
    cluster.managers[2].kill();
    let writers =
        Writers::start((0..16).map(|_| cluster.managers[0].control_client()).collect(), "load");
    writers.acknowledged(500).await.unwrap();
    cluster.managers[1].kill();
    cluster.managers[0].kill();
    let written = writers.stop().await;
    let survivor = &mut cluster.managers[1];
    survivor.restart().await.unwrap();
    wait_for_state(survivor, DaemonState::Active).await;
    let said = skep(survivor, &["swarm", "init", "--force-new-cluster", "--autolock"]);
    assert!(String::from_utf8(said.stderr).unwrap().contains("--autolock has no effect"));
    let kept = names(survivor).await;
    assert!(written.acknowledged.iter().all(|name| kept.contains(name)));
}
