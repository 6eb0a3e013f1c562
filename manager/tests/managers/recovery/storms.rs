//! Many nodes at once, and nodes that join and leave repeatedly.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures::future::join_all;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{
    Clock, JoinToken,
    enroll::{self, EnrollError},
};
use skep_proto::{skep::LeaveRequest, swarmkit::node_spec::Availability};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};
use tonic::Code;

use super::{remove_node, wait_for_group};
use crate::managers::support::{cluster, create_surely, start};

/// Workers that reconnect at the same time; `SKEP_TEST_WORKERS=1000` for the long run.
fn workers() -> usize {
    let set = std::env::var("SKEP_TEST_WORKERS").ok();
    set.map_or(50, |text| text.parse().expect("SKEP_TEST_WORKERS is a number"))
}

/// Number of joins; `SKEP_TEST_JOINS=10000` for the long run.
fn joins() -> usize {
    let set = std::env::var("SKEP_TEST_JOINS").ok();
    set.map_or(6, |text| text.parse().expect("SKEP_TEST_JOINS is a number"))
}

/// Concurrent join attempts.
const GUESSES_AT_ONCE: usize = 8;

#[tokio::test(flavor = "multi_thread")]
async fn workers_that_reconnect_at_once_are_accepted() {
    let mut cluster = cluster(1).await;
    let manager = &mut cluster.managers[0];
    let token = manager.keys().await.unwrap().worker_join_token.parse().unwrap();
    let options = FleetOptions::new(vec![manager.addr().to_string()], token);
    let fleet = Fleet::join(options, workers()).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    manager.kill();
    manager.restart().await.unwrap();
    manager.wait_until_ready(workers() + 1, 1).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    create_surely(manager, "after").await;
}

#[tokio::test]
async fn repeated_joins_and_leaves_leave_nothing_behind() {
    let cluster = cluster(1).await;
    let manager = &cluster.managers[0];
    let keys = manager.keys().await.unwrap();
    let coming = start("coming-and-going").await;
    for round in 0..joins() {
        let token = [&keys.worker_join_token, &keys.manager_join_token][round % 2];
        let joined = coming.join(manager, token).await.unwrap();
        coming.daemon_client().leave(LeaveRequest { force: true }).await.unwrap();
        assert!(!coming.state_dir().join("certificates").exists());
        wait_for_group(manager, "one member", |group| group.members.len() == 1).await;
        remove_node(manager, &joined.node_id, true).await;
    }
    manager.wait_until_ready(1, 1).await.unwrap();
    create_surely(manager, "after").await;
}

/// Tries wrong tokens until `done`. Each attempt must be refused with the right error. Returns
/// their number.
async fn guess(manager: &Skepd, token: &JoinToken, done: &AtomicBool) -> usize {
    let managers = enroll::Remotes::new(vec![manager.addr().to_string()]);
    let clock = Clock::system();
    let root = enroll::download_root(&managers, Some(token.root()), &clock).await.unwrap();
    let mut attempts = 0;
    while !done.load(Relaxed) {
        match enroll::join(&managers, &root, token, Availability::Active, &clock).await {
            Err(EnrollError::Refused(status))
                if [Code::InvalidArgument, Code::ResourceExhausted].contains(&status.code()) => {}
            Err(error) => panic!("another refusal: {error}"),
            Ok(_) => panic!("a guess was right"),
        }
        attempts += 1;
    }
    attempts
}

#[tokio::test(flavor = "multi_thread")]
async fn guessed_tokens_admit_nobody_and_block_nobody() {
    let cluster = cluster(1).await;
    let manager = &cluster.managers[0];
    let token = manager.keys().await.unwrap().worker_join_token;
    let (head, _) = token.rsplit_once('-').unwrap();
    let guessed: JoinToken = format!("{head}-{}", "0".repeat(25)).parse().unwrap();
    let done = AtomicBool::new(false);
    let guessing = join_all((0..GUESSES_AT_ONCE).map(|_| guess(manager, &guessed, &done)));
    let joiner = start("joiner").await;
    let joining = async {
        joiner.join(manager, &token).await.unwrap();
        create_surely(manager, "meanwhile").await;
        done.store(true, Relaxed);
    };
    let (attempts, ()) = tokio::join!(guessing, joining);
    assert!(attempts.iter().sum::<usize>() > GUESSES_AT_ONCE, "{attempts:?}");
    manager.wait_until_ready(2, 1).await.unwrap();
}
