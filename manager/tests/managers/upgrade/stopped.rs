//! A swarm that is too old for a rolling upgrade is stopped, upgraded and started.

use skep_testkit::{
    replica,
    skepd_process::{Skepd, SkepdCluster},
    writers::Writers,
};

use super::released::release;
use crate::managers::support::{create_surely, raft_id, skep_succeeds, skepd};

const RELEASE_0_4: &str = "dbdec68";

#[tokio::test(flavor = "multi_thread")]
async fn three_managers_of_0_4_are_stopped_upgraded_and_started_with_all_their_data() {
    let Some(release) = release(RELEASE_0_4) else { return };
    let mut cluster = SkepdCluster::form(&release.skepd(), 3).await.unwrap();
    let lists = [
        ["service", "ls", "--quiet"],
        ["network", "ls", "--quiet"],
        ["node", "ls", "--quiet"],
        ["user", "ls", "--quiet"],
    ];
    let first = &cluster.managers[0];
    release.skep(first, &["service", "create", "--quiet", "--detach", "--name=web", "sim:run"]);
    release.skep(first, &["network", "create", "backend"]);
    release.skep(first, &["user", "create", "ci"]);
    let recorded = lists.map(|words| release.skep(first, &words));
    let mut raft_ids = Vec::new();
    for manager in &cluster.managers {
        raft_ids.push(raft_id(manager).await);
    }

    let writers =
        Writers::start(cluster.managers.iter().map(Skepd::control_client).collect(), "stopped");
    writers.acknowledged(50).await.unwrap();
    let written = writers.stop().await;
    for manager in &mut cluster.managers {
        manager.stop().await.unwrap();
        manager.options().program = skepd().to_owned();
    }
    for manager in &mut cluster.managers {
        manager.restart().await.unwrap();
    }

    cluster.managers[0].wait_until_ready(3, 3).await.unwrap();
    for (manager, before) in cluster.managers.iter().zip(raft_ids) {
        create_surely(manager, manager.name()).await;
        assert_eq!(raft_id(manager).await, before);
        written.check(&manager.control_client()).await.unwrap();
    }
    for (words, recorded) in lists.iter().zip(recorded) {
        let printed = skep_succeeds(&cluster.managers[0], words);
        assert!(!recorded.is_empty(), "{words:?}");
        assert!(recorded.lines().all(|id| printed.contains(id)), "{recorded} is not in {printed}");
    }
    let identity = replica::identity(&cluster.managers[0].state_dir());
    let addrs: Vec<_> = cluster.managers.iter().map(|m| m.addr().to_string()).collect();
    replica::wait_until_same(&identity, &addrs).await.unwrap();
}
