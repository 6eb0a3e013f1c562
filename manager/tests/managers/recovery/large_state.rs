//! A large state that a new manager receives by snapshot, although it is killed during the
//! transfer.

use rand::Rng as _;
use skep_proto::{
    skep::{InitRequest, JoinRequest},
    swarmkit::ListConfigsRequest,
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd},
    writers::create_config,
};

use crate::managers::support::start;

/// Size of a config. The data is random, so that compression has no effect.
const CONFIG_BYTES: usize = 900_000;
const SNAPSHOT_ENTRIES: u64 = 10;

/// Number of configs: more than one message can have; `SKEP_TEST_LARGE_CONFIGS=500` for the long
/// run.
fn configs() -> usize {
    let set = std::env::var("SKEP_TEST_LARGE_CONFIGS").ok();
    set.map_or(14, |text| text.parse().expect("SKEP_TEST_LARGE_CONFIGS is a number"))
}

/// The length of each config on a manager.
async fn lengths(manager: &Skepd) -> Vec<usize> {
    let request = ListConfigsRequest::default();
    let listed = manager.control_client().list_configs(request).await.unwrap().into_inner();
    listed.configs.into_iter().map(|config| config.spec.unwrap().data.len()).collect()
}

#[tokio::test]
async fn a_manager_killed_while_receiving_a_snapshot_continues_after_a_restart() {
    let first = start("manager-1").await;
    let settings = InitRequest { snapshot_interval: SNAPSHOT_ENTRIES, ..Default::default() };
    let token = first.init_with(settings).await.unwrap().manager_join_token;
    let second = start("manager-2").await;
    second.join(&first, &token).await.unwrap();
    for number in 0..configs() {
        let mut data = vec![0; CONFIG_BYTES];
        rand::rng().fill_bytes(&mut data);
        let manager = if number % 2 == 0 { &first } else { &second };
        create_config(&manager.control_client(), &format!("large-{number}"), data).await.unwrap();
    }

    let mut joiner = start("manager-3").await;
    let raft = joiner.state_dir().join("raft");
    let mut daemon = joiner.daemon_client();
    let request =
        JoinRequest { remote_addrs: vec![first.addr().to_string()], token, ..Default::default() };
    let joining = tokio::spawn(async move { daemon.join(request).await });
    // The file is unfinished only for milliseconds. If a busy machine misses that, the kill comes
    // just after it.
    let has_snapshot = || {
        let mut files = std::fs::read_dir(&raft).into_iter().flatten().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with("snapshot"))
    };
    let arrives = async {
        while !has_snapshot() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SETTLE_LIMIT, arrives).await.unwrap();
    joiner.kill();
    joining.abort();

    joiner.restart().await.unwrap();
    joiner.wait_until_active().await.unwrap();
    first.wait_until_ready(3, 3).await.unwrap();
    for manager in [&first, &second, &joiner] {
        assert_eq!(lengths(manager).await, vec![CONFIG_BYTES; configs()]);
    }
}
