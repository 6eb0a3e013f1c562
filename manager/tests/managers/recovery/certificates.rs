//! Wrong clocks, and certificates that expired while their node was off.

use std::{
    cell::Cell,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{Clock, RootCa};
use skep_node::node::Node;
use skep_proto::swarmkit::{
    GetNodeRequest, ListConfigsRequest, NodeRole, RemoveNodeRequest, UpdateNodeRequest,
};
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

/// `skep node demote`, and after the node has left the raft group, `skep node rm --force`.
async fn demote_and_remove(manager: &Member, node_id: &str) {
    let control = manager.control_client();
    until("the demotion to be accepted", SETTLE_LIMIT, async || {
        let request = GetNodeRequest { node_id: node_id.to_owned() };
        let node = control.clone().get_node(request).await?.into_inner().node.unwrap();
        let mut spec = node.spec.unwrap();
        spec.set_desired_role(NodeRole::Worker);
        let node_version = node.meta.and_then(|meta| meta.version);
        let request =
            UpdateNodeRequest { node_id: node_id.to_owned(), node_version, spec: Some(spec) };
        control.clone().update_node(request).await
    })
    .await
    .unwrap();
    until("the node to be removed", SETTLE_LIMIT, async || {
        let request = RemoveNodeRequest { node_id: node_id.to_owned(), force: true };
        control.clone().remove_node(request).await
    })
    .await
    .unwrap();
}

/// "Certificates expired", for one node.
#[tokio::test]
async fn a_manager_with_an_expired_certificate_reports_it_and_joins_again() {
    let clock = Clock::shifted(Duration::ZERO);
    let (mut members, nodes) = three_managers(&clock).await;
    let late = nodes[2].identity().node_id.to_string();
    members[2].stop().await;
    for _ in 0..2 {
        let ends = [&nodes[0], &nodes[1]].map(|node| node.certificate_not_after());
        clock.advance(RENEWED_BY);
        wait_for_renewal(&nodes[0], ends[0]).await;
        wait_for_renewal(&nodes[1], ends[1]).await;
    }
    members[2].restart(&clock).await;
    let error = members[2].status().await.error;
    assert!(error.starts_with("this node's certificate expired: it ended "), "{error}");

    demote_and_remove(&members[0], &late).await;
    members[2].daemon().leave(true).await.unwrap();
    let token = nodes[0].keys().await.unwrap().manager_join_token;
    let rejoined = members[2].join(&nodes[0], &token).await.unwrap();
    assert_ne!(rejoined.identity().node_id.to_string(), late);
    wait_for_configs(&members[2], 1).await;
}

/// "Certificates expired", for all managers.
#[tokio::test]
async fn expired_managers_renew_with_their_clocks_set_back() {
    let (mut members, nodes) = three_managers(&Clock::shifted(HOUR)).await;
    drop(nodes);
    let too_late = Clock::shifted(HOUR + 2 * RENEWED_BY);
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
