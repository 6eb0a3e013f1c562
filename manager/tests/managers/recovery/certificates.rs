//! Wrong clocks, and certificates that expired while their node was off.

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{Clock, RootCa};
use skep_node::{daemon::State, node::Node};
use skep_proto::swarmkit::ListConfigsRequest;
use skep_testkit::{skepd_process::SETTLE_LIMIT, wait::until};

use crate::managers::{
    in_process::Member,
    support::{cluster_object, start},
};

/// The shortest certificate lifetime that a cluster accepts.
const EXPIRY: Duration = Duration::from_secs(3600);
/// Time after which a certificate has been renewed, and before it expires.
const RENEWED_BY: Duration = Duration::from_secs(45 * 60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Workers that renew at the same time; `SKEP_TEST_RENEWALS=1000` for the long run.
fn renewals() -> usize {
    let set = std::env::var("SKEP_TEST_RENEWALS").ok();
    set.map_or(50, |text| text.parse().expect("SKEP_TEST_RENEWALS is a number"))
}

/// Three managers whose certificates are valid for an hour, with a config.
async fn three_managers(clock: &Clock) -> (Vec<Member>, Vec<Arc<Node>>) {
    let mut members = vec![Member::start("manager-1", clock).await];
    let mut nodes = vec![members[0].found(EXPIRY).await];
    let token = nodes[0].keys().await.unwrap().manager_join_token;
    for name in ["manager-2", "manager-3"] {
        let member = Member::start(name, clock).await;
        nodes.push(member.join(&nodes[0], &token).await.unwrap());
        members.push(member);
    }
    members[0].write("written").await;
    (members, nodes)
}

async fn wait_for_renewal(node: &Node, end: u64) {
    until("a renewal", SETTLE_LIMIT, async || match node.certificate_not_after() {
        now if now > end => Ok(()),
        now => Err(format!("{:?} ends at {now}", node.identity())),
    })
    .await
    .unwrap();
}

/// Waits until a manager lists `count` configs.
async fn wait_for_configs(member: &Member, count: usize) {
    until("the configs to be listed", SETTLE_LIMIT, async || {
        let request = ListConfigsRequest::default();
        let listed = member.control_client().list_configs(request).await;
        match listed.map(|listed| listed.into_inner().configs.len()) {
            Ok(listed) if listed == count => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await
    .unwrap();
}

/// Waits until the node has stored a certificate that is valid at its date.
async fn wait_for_valid_certificate(member: &Member) {
    until("a valid certificate", SETTLE_LIMIT, async || match member.status().await.error {
        error if error.is_empty() => Ok(()),
        error => Err(error),
    })
    .await
    .unwrap();
}

/// "Certificates expired", for one node.
#[tokio::test]
async fn a_manager_replaces_its_expired_certificate() {
    let clock = Clock::shifted(Duration::ZERO);
    let (mut members, nodes) = three_managers(&clock).await;
    let late = nodes[2].identity();
    members[2].stop().await;
    for _ in 0..2 {
        let ends = [&nodes[0], &nodes[1]].map(|node| node.certificate_not_after());
        clock.advance(RENEWED_BY);
        wait_for_renewal(&nodes[0], ends[0]).await;
        wait_for_renewal(&nodes[1], ends[1]).await;
    }
    members[2].restart(&clock).await;
    wait_for_valid_certificate(&members[2]).await;
    assert_eq!(members[2].node().identity(), late);
    wait_for_configs(&members[2], 1).await;
}

/// "Certificates expired", for all managers, and for longer than a week.
#[tokio::test]
async fn expired_managers_renew_with_their_clocks_set_back() {
    let (mut members, nodes) = three_managers(&Clock::shifted(HOUR)).await;
    drop(nodes);

    let too_late = Clock::shifted(8 * DAY);
    join_all(members.iter_mut().map(Member::stop)).await;
    for member in &mut members {
        member.restart(&too_late).await;
        let error = member.status().await.error;
        assert!(error.starts_with("this node's certificate expired: it ended "), "{error}");
    }

    join_all(members.iter_mut().map(Member::stop)).await;
    let set_back = Clock::shifted(HOUR + RENEWED_BY);
    for member in &mut members {
        member.restart(&set_back).await;
    }
    for member in &members {
        let node = member.node();
        until("the certificate to be renewed", SETTLE_LIMIT, async || {
            let (_, end) = node.security().credentials().validity();
            if end > set_back.now() + EXPIRY / 2 { Ok(()) } else { Err("it is the old one") }
        })
        .await
        .unwrap();
    }

    set_back.advance(RENEWED_BY);
    for (place, member) in members.iter().enumerate() {
        assert_eq!(member.status().await.error, "");
        member.write(&format!("after-{place}")).await;
    }
    wait_for_configs(&members[0], 4).await;
}

/// A clock that is as many days ahead as the counter says.
fn settable_clock(days: u32) -> (Clock, Arc<AtomicU32>) {
    let days = Arc::new(AtomicU32::new(days));
    let shown = days.clone();
    (Clock::from_fn(move || SystemTime::now() + DAY * shown.load(Ordering::SeqCst)), days)
}

/// The only manager, which runs at day 400 and has renewed its certificate then.
async fn manager_with_wrong_date() -> (Member, Clock, Arc<AtomicU32>) {
    let (clock, days) = settable_clock(0);
    let mut manager = Member::start("manager", &clock).await;
    manager.found(90 * DAY).await;
    manager.stop().await;
    days.store(400, Ordering::SeqCst);
    manager.restart(&clock).await;
    wait_for_valid_certificate(&manager).await;
    (manager, clock, days)
}

#[tokio::test]
async fn a_certificate_from_a_wrong_date_is_replaced_at_the_start() {
    let (mut manager, clock, days) = manager_with_wrong_date().await;
    let identity = manager.node().identity();
    manager.stop().await;
    days.store(0, Ordering::SeqCst);
    manager.restart(&clock).await;
    wait_for_valid_certificate(&manager).await;
    assert_eq!(manager.node().identity(), identity);
}

#[tokio::test]
async fn a_certificate_from_a_wrong_date_is_replaced_without_a_restart() {
    let (manager, _, days) = manager_with_wrong_date().await;
    days.store(0, Ordering::SeqCst);
    assert!(!manager.node().key_file().credentials().is_valid_at(SystemTime::now()));
    wait_for_valid_certificate(&manager).await;
}

#[tokio::test]
async fn a_worker_that_has_renewed_at_a_wrong_date_keeps_a_valid_certificate() {
    let clock = Clock::shifted(Duration::ZERO);
    let manager = Member::start("manager", &clock).await;
    let node = manager.found(90 * DAY).await;
    let worker = Member::start("worker", &clock).await;
    let worker = worker.join(&node, &node.keys().await.unwrap().worker_join_token).await.unwrap();
    let end = worker.certificate_not_after();
    clock.advance(80 * DAY);
    wait_for_renewal(&worker, end).await;
    assert!(worker.security().credentials().is_valid_at(SystemTime::now()));
}

#[tokio::test]
async fn a_manager_that_starts_before_its_root_was_made_continues_at_the_right_date() {
    let (clock, days) = settable_clock(1);
    let mut manager = Member::start("manager", &clock).await;
    manager.found(90 * DAY).await;
    manager.stop().await;
    days.store(0, Ordering::SeqCst);
    manager.restart(&clock).await;
    assert!(matches!(manager.daemon().state(), State::Failed(_)));
    days.store(1, Ordering::SeqCst);
    wait_for_valid_certificate(&manager).await;
}

/// A machine whose clock is behind can join a swarm that was founded just now.
#[tokio::test]
async fn a_new_root_is_valid_an_hour_ago() {
    let manager = start("manager").await;
    manager.init().await.unwrap();
    let root = cluster_object(&manager).await.root_ca.unwrap().ca_cert;
    let root = RootCa::from_pem(root, SystemTime::now()).unwrap();
    let valid = [0, 10, 60].map(|minutes| {
        let then = SystemTime::now() - Duration::from_secs(minutes * 60);
        root.certificates().iter().all(|certificate| certificate.is_valid_at(then))
    });
    assert_eq!(valid, [true; 3], "now, 10 minutes ago, an hour ago");
}

/// "Clock skew".
#[tokio::test]
async fn a_manager_with_a_wrong_clock_reports_it_and_blocks_nobody() {
    let right = Clock::shifted(2 * HOUR);
    let first = Member::start("manager-1", &right).await;
    let node = first.found(EXPIRY).await;
    let token = node.keys().await.unwrap().manager_join_token;
    let second = Member::start("manager-2", &right).await;
    second.join(&node, &token).await.unwrap();
    let wrong = Clock::shifted(2 * HOUR);
    let mut third = Member::start("manager-3", &wrong).await;
    third.join(&node, &token).await.unwrap();

    wrong.advance(24 * HOUR);
    let error = third.status().await.error;
    assert!(error.contains("certificate expired"), "{error}");
    assert!(error.contains("this machine's clock says"), "{error}");
    first.write("one").await;
    second.write("two").await;
    third.stop().await;
    third.restart(&right).await;
    assert_eq!(third.status().await.error, "");
    wait_for_configs(&third, 2).await;

    let behind = Member::start("manager-4", &Clock::shifted(Duration::ZERO)).await;
    let refused = behind.join(&node, &token).await.err().unwrap().to_string();
    assert!(refused.contains("check its dates and this machine's clock"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_due_at_once_are_renewed_while_calls_continue() {
    let clock = Clock::shifted(Duration::ZERO);
    let manager = Member::start("manager", &clock).await;
    let node = manager.found(EXPIRY).await;
    let token = node.keys().await.unwrap().worker_join_token;
    let mut options = FleetOptions::new(vec![node.advertised_addr()], token.parse().unwrap());
    options.clock = clock.clone();
    let fleet = Fleet::join(options, renewals()).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();

    clock.advance(RENEWED_BY);
    let now = clock.now();
    let written = Cell::new(0);
    until("all certificates to be renewed", SETTLE_LIMIT, async || {
        manager.write(&format!("during-{}", written.get())).await;
        written.set(written.get() + 1);
        let ends = fleet.workers().iter().map(|w| w.security().credentials().validity().1);
        match ends.filter(|end| *end < now + EXPIRY / 2).count() {
            0 => Ok(()),
            old => Err(format!("{old} are not renewed")),
        }
    })
    .await
    .unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    wait_for_configs(&manager, written.get()).await;
}
