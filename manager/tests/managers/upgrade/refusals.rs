//! Programs from before the previous release are refused, and lose nothing.

use std::process::Command;

use skep_proto::skep::{DaemonState, GetRaftStatusRequest, GetRaftStatusResponse};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions};

use super::{
    released::{previous_release, release},
    rolling::replace,
};
use crate::managers::support::{
    cluster, create_surely, names, raft_id, skep, skep_succeeds, skepd, start, wait_for_log,
};

const RELEASE_0_7: &str = "af160687";
const RELEASE_0_1: &str = "2727fe7";

async fn raft_status(manager: &Skepd) -> GetRaftStatusResponse {
    manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await.unwrap().into_inner()
}

/// Waits until `skep` prints all of these texts, on either stream.
async fn wait_for_output(manager: &Skepd, words: &[&str], texts: &[&str]) {
    let has_texts = async |manager: &Skepd| {
        let output = skep(manager, words);
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if texts.iter().all(|text| printed.contains(text)) { Ok(()) } else { Err(printed) }
    };
    manager.wait_for("the output", SETTLE_LIMIT, has_texts).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_of_0_7_is_refused_and_keeps_its_state() {
    let (Some(old), Some(previous)) = (release(RELEASE_0_7), previous_release()) else { return };
    let mut cluster = SkepdCluster::form(&old.skepd(), 3).await.unwrap();
    let [first, second, last] = &mut cluster.managers[..] else { unreachable!() };
    let seat = raft_id(last).await;

    // One upgraded manager does not follow an old leader, and says why.
    replace(first, skepd()).await;
    create_surely(last, "by-the-old").await;
    wait_for_output(first, &["status"], &["runs Skep 0.7", "stop all managers"]).await;
    assert_eq!(raft_status(first).await.leader_raft_id, 0);

    // Two have a quorum, and send the last one nothing.
    replace(second, skepd()).await;
    create_surely(first, "by-the-new").await;
    wait_for_output(first, &["doctor"], &["unsupported-version: manager-3 runs Skep 0.7"]).await;
    assert!(raft_status(last).await.commit_index < raft_status(first).await.commit_index);

    // The node with the old version stays a manager, also after a restart.
    replace(last, &old.skepd()).await;
    create_surely(first, "after-its-restart").await;
    let status = last.status().await.unwrap();
    assert_eq!((status.state(), status.role.as_str()), (DaemonState::Active, "swarm-manager"));
    assert_eq!(raft_status(last).await.leader_raft_id, 0);
    assert!(!std::fs::read_to_string(last.log_path()).unwrap().contains("was removed"));

    // The upgrade step works, although the swarm has recorded the old version.
    replace(last, &previous.skepd()).await;
    create_surely(last, "after-its-upgrade").await;
    assert_eq!(raft_id(last).await, seat);
    first.wait_until_ready(3, 3).await.unwrap();
    let names = names(last).await;
    assert!(names.contains("by-the-old") && names.contains("by-the-new"), "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_manager_cannot_join_and_cannot_be_joined() {
    for commit in [RELEASE_0_1, RELEASE_0_7] {
        let Some(release) = release(commit) else { return };
        let new_swarm = cluster(1).await;
        let old_swarm = SkepdCluster::form(&release.skepd(), 1).await.unwrap();
        let old = Skepd::start(SkepdOptions::new(release.skepd(), "old")).await.unwrap();
        let new = start("new").await;

        for (joiner, leader) in [(&old, &new_swarm.managers[0]), (&new, &old_swarm.managers[0])] {
            let token = leader.keys().await.unwrap().manager_join_token;
            let refusal = joiner.join(leader, &token).await.unwrap_err().to_string();
            assert!(refusal.contains("stop all managers, upgrade them"), "{commit}: {refusal}");
            assert_eq!(raft_status(leader).await.members.len(), 1, "{commit}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_worker_keeps_its_session_but_gets_no_link() {
    let Some(release) = release(RELEASE_0_7) else { return };
    let cluster = cluster(1).await;
    let manager = &cluster.managers[0];
    // Only a daemon that has an engine opens links. The engine need not run.
    let folder = tempfile::tempdir().unwrap();
    let options = SkepdOptions::new(release.skepd(), "old")
        .argument(format!("--engine=unix://{}/docker.sock", folder.path().display()))
        .argument("--log-level=skep_agent=debug");
    let worker = Skepd::start(options).await.unwrap();

    worker.join(manager, &manager.keys().await.unwrap().worker_join_token).await.unwrap();

    wait_for_log(&worker, &["no link to a manager", "the caller runs Skep 0.7"]).await;
    wait_for_output(manager, &["node", "inspect", "old"], &[r#""State": "ready""#]).await;
    wait_for_output(manager, &["doctor"], &["unsupported-version: old runs Skep 0.7"]).await;
    wait_for_output(&worker, &["swarm", "leave"], &["the daemon runs Skep 0.7"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_client_deploys_nothing_and_is_told_to_upgrade() {
    let Some(release) = release(RELEASE_0_7) else { return };
    let cluster = cluster(1).await;
    let manager = &cluster.managers[0];
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("compose.yaml"), "services: {web: {image: 'app:1'}}")
        .unwrap();

    for line in [
        "up --detach --pull never -p shop",
        "stack deploy --detach --resolve-image never -c compose.yaml shop",
    ] {
        let mut client = Command::new(release.skep_program());
        client.args(line.split(' ')).current_dir(&folder).env("SKEP_SOCKET", manager.control());
        let output = client.output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{line}: {errors}");
        assert!(errors.contains("the caller runs Skep 0.7 or older"), "{line}: {errors}");
    }

    assert_eq!(skep_succeeds(manager, &["service", "ls", "--quiet"]).trim(), "");
    assert!(release.skep(manager, &["status"]).contains("active"));
}
