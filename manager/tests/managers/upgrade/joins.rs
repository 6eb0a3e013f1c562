//! Managers of the previous release join a group of this one, and the other way round.

use std::fs;

use skep_testkit::{
    replica,
    skepd_process::{Skepd, SkepdCluster, SkepdOptions},
};

use super::released::previous_release;
use crate::managers::support::{create, skepd, start};

/// How many managers a leader has admitted as learners.
fn learners(leader: &Skepd) -> usize {
    fs::read_to_string(leader.log_path()).unwrap().matches("AddLearner(").count()
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_of_two_versions_join_each_other() {
    let Some(release) = previous_release() else { return };
    let mut cluster = SkepdCluster::form(skepd(), 2).await.unwrap();
    let token = cluster.managers[0].keys().await.unwrap().manager_join_token;
    assert_eq!(learners(&cluster.managers[0]), 1);

    let released = Skepd::start(SkepdOptions::new(release.skepd(), "released")).await.unwrap();
    released.join(&cluster.managers[0], &token).await.unwrap();
    let beside = start("beside").await;
    beside.join(&cluster.managers[0], &token).await.unwrap();
    assert_eq!(learners(&cluster.managers[0]), 3);

    release.skep(&released, &["raft", "transfer", "released"]);
    let below = start("below").await;
    below.join(&released, &token).await.unwrap();
    cluster.managers.extend([released, beside, below]);
    cluster.managers[0].wait_until_ready(5, 5).await.unwrap();
    for manager in &cluster.managers {
        create(manager, manager.name()).await.unwrap();
    }
    let identity = replica::identity(&cluster.managers[0].state_dir());
    let addrs: Vec<_> = cluster.managers.iter().map(|m| m.addr().to_string()).collect();
    replica::wait_until_same(&identity, &addrs).await.unwrap();
}
