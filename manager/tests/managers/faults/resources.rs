//! Managers that run out of file descriptors or memory.

use skep_proto::skep::DaemonState;
use skep_testkit::{
    skepd_process::{Limited, PROCESS_LIMIT, SETTLE_LIMIT},
    writers::{Writers, create_config},
};

use super::agreement::{agreement, full_agreement};
use crate::managers::support::{cluster, update_cluster};

/// Number of acknowledged writes that shows that the cluster works.
const PROGRESS: usize = 20;
/// A low value, so that managers open files for snapshots all the time.
const SNAPSHOT_ENTRIES: u64 = 30;
/// More than the free memory of a manager that has reached its limit.
const LARGE_BYTES: usize = 900_000;

#[tokio::test]
async fn a_leader_that_can_open_no_file_goes_on_without_snapshots() {
    let cluster = cluster(3).await;
    update_cluster(&cluster.managers[0], |request| {
        let raft = request.spec.as_mut().unwrap().raft.get_or_insert_default();
        raft.snapshot_interval = SNAPSHOT_ENTRIES;
    })
    .await;
    let before = full_agreement(&cluster).await;
    let clients = cluster.managers.iter().map(|manager| manager.control_client());
    let writers = Writers::start(clients.collect(), "files");
    writers.acknowledged(PROGRESS).await.unwrap();

    let limited = &cluster.managers[before.leader];
    let limit = limited.limit(Limited::Files, Some(0)).unwrap();
    limited
        .wait_for("a word on its snapshot", SETTLE_LIMIT, async |manager| {
            let log = manager.log();
            match log.lines().find(|line| line.contains("a raft snapshot could not be taken")) {
                Some(line) if line.contains("Too many open files") => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await
        .unwrap();
    writers.acknowledged(PROGRESS).await.unwrap();
    // Uses an existing connection.
    let status = limited.status().await.unwrap();
    assert_eq!((status.state(), status.error.as_str()), (DaemonState::Active, ""));

    limited.limit(Limited::Files, limit).unwrap();
    full_agreement(&cluster).await;
    let written = writers.stop().await;
    for manager in &cluster.managers {
        written.check(&manager.control_client()).await.unwrap();
    }
}

#[tokio::test]
async fn a_leader_without_memory_exits_and_is_replaced() {
    let mut cluster = cluster(3).await;
    let before = full_agreement(&cluster).await;
    let followers = before.followers();
    let clients = followers.map(|follower| cluster.managers[follower].control_client());
    let writers = Writers::start(clients.to_vec(), "memory");
    writers.acknowledged(PROGRESS).await.unwrap();

    let limited = &cluster.managers[before.leader];
    limited.limit(Limited::Memory, Some(limited.data_bytes().unwrap())).unwrap();
    let control = limited.control_client();
    let filling = async {
        // Ends when the manager exits and the connection closes.
        for number in 0.. {
            let large = vec![b'x'; LARGE_BYTES];
            if create_config(&control, &format!("large-{number}"), large).await.is_err() {
                return;
            }
        }
    };
    tokio::time::timeout(PROCESS_LIMIT, filling).await.expect("its memory is limited");
    let status = cluster.managers[before.leader].wait_for_end().await.unwrap();
    assert!(!status.success(), "{status}");
    let log = cluster.managers[before.leader].log();
    assert!(log.contains("memory allocation"), "{log}");

    agreement(&cluster, &followers).await;
    writers.acknowledged(PROGRESS).await.unwrap();
    cluster.managers[before.leader].restart().await.unwrap();
    full_agreement(&cluster).await;
    let written = writers.stop().await;
    for manager in &cluster.managers {
        written.check(&manager.control_client()).await.unwrap();
    }
}
