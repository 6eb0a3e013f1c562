//! Restarts after all managers were killed, and managers that catch up.

use std::{net::SocketAddr, path::Path};

use skep_proto::{
    skep::{GetRaftStatusRequest, InitRequest},
    swarmkit::{ListConfigsRequest, RemoveNodeRequest},
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster};

use crate::managers::support::{cluster, create, create_surely, names, raft_id, start};

/// Entries that a manager misses; `SKEP_TEST_AWAY_ENTRIES=100000` for the long run.
fn away_entries() -> usize {
    let set = std::env::var("SKEP_TEST_AWAY_ENTRIES").ok();
    set.map_or(1_500, |text| text.parse().expect("SKEP_TEST_AWAY_ENTRIES is a number"))
}

/// Entries between snapshots in that test.
const SNAPSHOT_INTERVAL: u64 = 500;
/// Concurrent writers in that test.
const WRITERS: usize = 32;

#[tokio::test]
async fn all_data_survives_a_kill_of_all_managers() {
    let mut cluster = cluster(3).await;
    let written: Vec<_> = (0..20).map(|n| format!("config-{n}")).collect();
    for name in &written {
        create(&cluster.managers[0], name).await.unwrap();
    }
    for manager in &mut cluster.managers {
        manager.kill();
    }
    for manager in &mut cluster.managers {
        manager.spawn().unwrap();
    }
    for manager in &cluster.managers {
        manager.wait_until_ready(3, 3).await.unwrap();
        assert_eq!(names(manager).await, written.iter().cloned().collect());
    }
    create_surely(&cluster.managers[2], "one-more").await;
}

#[tokio::test]
async fn a_call_waits_for_a_manager_that_is_starting() {
    let mut cluster = cluster(1).await;
    let manager = &mut cluster.managers[0];
    for number in 0..3 {
        manager.kill();
        manager.restart().await.unwrap();
        create(manager, &format!("config-{number}")).await.unwrap();
    }
}

#[tokio::test]
async fn a_manager_that_was_away_for_long_catches_up_by_snapshot() {
    let first = start("manager-1").await;
    let settings = InitRequest { snapshot_interval: SNAPSHOT_INTERVAL, ..Default::default() };
    let token = first.init_with(settings).await.unwrap().manager_join_token;
    let mut managers = vec![first];
    for name in ["manager-2", "manager-3"] {
        let manager = start(name).await;
        manager.join(&managers[0], &token).await.unwrap();
        managers.push(manager);
    }
    let mut cluster = SkepdCluster { managers };
    let leader = cluster.leader().await.unwrap();
    let away = (leader + 1) % 3;
    cluster.managers[away].kill();

    let entries = away_entries();
    let writer = &cluster.managers[leader];
    let writers = (0..WRITERS).map(|writer_number| async move {
        for number in (writer_number..entries).step_by(WRITERS) {
            create(writer, &format!("config-{number}")).await.unwrap();
        }
    });
    futures::future::join_all(writers).await;

    cluster.managers[away].restart().await.unwrap();
    let back = &cluster.managers[away];
    back.wait_for("the snapshot and what came after it", SETTLE_LIMIT, async |manager| {
        let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
        let status = status.map_err(|s| s.to_string())?.into_inner();
        let caught_up = status.applied_index >= entries as u64 && status.snapshot_index > 0;
        if caught_up { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await
    .unwrap();
    let request = ListConfigsRequest::default();
    let listed = back.control_client().list_configs(request).await.unwrap().into_inner();
    assert_eq!(listed.configs.len(), entries);
}

#[tokio::test]
async fn after_a_lost_quorum_one_manager_can_be_made_the_whole_cluster() {
    let mut cluster = cluster(3).await;
    create(&cluster.managers[0], "kept").await.unwrap();
    cluster.managers[1].kill();
    cluster.managers[2].kill();
    let request = InitRequest { force_new_cluster: true, ..Default::default() };
    cluster.managers[0].daemon_client().init(request).await.unwrap();
    create_surely(&cluster.managers[0], "alone").await;
    for lost in cluster.managers[0].nodes().await.unwrap() {
        if lost.description.is_some_and(|it| it.hostname != cluster.managers[0].name()) {
            let request = RemoveNodeRequest { node_id: lost.id, force: false };
            cluster.managers[0].control_client().remove_node(request).await.unwrap();
        }
    }
    assert_eq!(names(&cluster.managers[0]).await.len(), 2);
    let request = GetRaftStatusRequest {};
    let status =
        cluster.managers[0].raft_client().get_raft_status(request).await.unwrap().into_inner();
    assert_eq!(status.members.len(), 1);
    assert_eq!(status.removed_members, 2);
}

/// Restarts a stopped manager at another address, and returns that.
async fn start_elsewhere(manager: &mut Skepd) -> SocketAddr {
    let free = std::net::TcpListener::bind((manager.addr().ip(), 0)).unwrap().local_addr().unwrap();
    // The last occurrence of an option applies.
    let arguments = ["listen", "advertise"].map(|option| format!("--{option}={free}").into());
    manager.options().arguments.extend(arguments);
    manager.restart().await.unwrap();
    free
}

#[tokio::test]
async fn a_manager_with_a_new_address_can_lead() {
    let mut cluster = cluster(3).await;
    // The third manager misses a write, so only a manager that has moved can be elected.
    cluster.managers[2].kill();
    create_surely(&cluster.managers[0], "missed").await;
    cluster.managers[..2].iter_mut().for_each(Skepd::kill);
    cluster.managers[2].restart().await.unwrap();
    for moved in &mut cluster.managers[..2] {
        start_elsewhere(moved).await;
    }
    // Well below the minute after which an attempt to announce the address ends.
    let written = futures::future::join_all(
        cluster.managers.iter().map(|manager| create_surely(manager, manager.name())),
    );
    tokio::time::timeout(SETTLE_LIMIT * 3 / 4, written).await.unwrap();
}

#[tokio::test]
async fn a_manager_can_change_its_address() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let moved = (leader + 1) % 3;
    cluster.managers[moved].kill();
    let free = start_elsewhere(&mut cluster.managers[moved]).await;
    let keeper = &cluster.managers[leader];
    keeper
        .wait_for("the group to know the new address", SETTLE_LIMIT, async |keeper| {
            let status = keeper.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
            let members = status.map_err(|s| s.to_string())?.into_inner().members;
            let found = members.iter().any(|member| member.addr == free.to_string());
            if found { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await
        .unwrap();
    create_surely(&cluster.managers[moved], "from-the-new-address").await;
}

#[tokio::test]
async fn a_manager_without_its_log_joins_with_a_new_raft_id() {
    let mut cluster = cluster(3).await;
    create(&cluster.managers[0], "before").await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let wiped = (leader + 1) % 3;
    let before = raft_id(&cluster.managers[wiped]).await;
    cluster.managers[wiped].kill();
    std::fs::remove_dir_all(cluster.managers[wiped].state_dir().join("raft")).unwrap();
    cluster.managers[wiped].restart().await.unwrap();
    assert_ne!(raft_id(&cluster.managers[wiped]).await, before, "it forgot what it voted for");
    create_surely(&cluster.managers[wiped], "after").await;
    assert_eq!(names(&cluster.managers[wiped]).await.len(), 2);
    cluster.managers[leader].wait_until_ready(3, 3).await.unwrap();
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// Waits until the leader knows that a member has all committed entries.
async fn wait_until_acknowledged(leader: &Skepd, raft_id: u64) {
    let acknowledged = async |leader: &Skepd| {
        let status = leader.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
        let status = status.map_err(|status| status.to_string())?.into_inner();
        match status.members.iter().find(|member| member.raft_id == raft_id) {
            Some(member) if member.match_index >= status.commit_index => Ok(()),
            _ => Err(format!("{status:?}")),
        }
    };
    leader.wait_for("the member to catch up", SETTLE_LIMIT, acknowledged).await.unwrap();
}

#[tokio::test]
async fn a_manager_restored_from_an_old_copy_joins_with_a_new_raft_id() {
    let mut cluster = cluster(3).await;
    create(&cluster.managers[0], "before").await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let old = (leader + 1) % 3;
    let before = raft_id(&cluster.managers[old]).await;
    let log = cluster.managers[old].state_dir().join("raft");
    let copy = tempfile::tempdir().unwrap();

    cluster.managers[old].kill();
    copy_folder(&log, copy.path());
    cluster.managers[old].restart().await.unwrap();
    create_surely(&cluster.managers[old], "since-then").await;
    // The other two can commit that write alone, and the copy is outdated only once this manager
    // has acknowledged it.
    wait_until_acknowledged(&cluster.managers[leader], before).await;
    cluster.managers[leader].wait_until_ready(3, 3).await.unwrap();

    cluster.managers[old].kill();
    std::fs::remove_dir_all(&log).unwrap();
    copy_folder(copy.path(), &log);
    cluster.managers[old].restart().await.unwrap();
    let back = &cluster.managers[old];
    back.wait_for("another raft id", SETTLE_LIMIT, async |manager| match raft_id(manager).await {
        same if same == before => Err("it goes on under the one that it had"),
        _ => Ok(()),
    })
    .await
    .unwrap();
    cluster.managers[leader].wait_until_ready(3, 3).await.unwrap();
    assert_eq!(names(back).await.len(), 2);
    assert!(back.state_dir().join("old-copy-1/raft/log").exists(), "nothing is deleted");
}
