//! Kills the leader with SIGKILL or stops it with SIGTERM while a client writes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use skep_ca::Clock;
use skep_proto::skep::{GetRaftStatusRequest, TransferLeadershipRequest};
use skep_testkit::skepd_process::{SETTLE_LIMIT, SkepdCluster};

use crate::managers::{
    in_process::Member,
    support::{cluster, create, create_surely, names},
};

/// Writes through another manager while the leader ends by `end`. Every acknowledged write must
/// exist once.
async fn leader_ends(mut cluster: SkepdCluster, end: impl AsyncFnOnce(&mut SkepdCluster, usize)) {
    let leader = cluster.leader().await.unwrap();
    let survivor = (leader + 1) % cluster.managers.len();
    let channel = cluster.managers[survivor].control_client();

    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let stop = Arc::clone(&stop);
        async move {
            let mut acknowledged = Vec::new();
            let mut number = 0;
            while !stop.load(Relaxed) {
                let name = format!("write-{number}");
                number += 1;
                let spec = skep_proto::swarmkit::ConfigSpec {
                    annotations: Some(skep_proto::swarmkit::Annotations {
                        name: name.clone(),
                        ..Default::default()
                    }),
                    data: "x".into(),
                    ..Default::default()
                };
                let request = skep_proto::swarmkit::CreateConfigRequest { spec: Some(spec) };
                if channel.clone().create_config(request).await.is_ok() {
                    acknowledged.push(name);
                }
            }
            acknowledged
        }
    });

    create_surely(&cluster.managers[survivor], "before").await;
    end(&mut cluster, leader).await;
    create_surely(&cluster.managers[survivor], "after").await;
    stop.store(true, Relaxed);

    let acknowledged = writer.await.unwrap();
    let stored = names(&cluster.managers[survivor]).await;
    for name in &acknowledged {
        assert!(stored.contains(name), "{name} was acknowledged and is lost");
    }
    assert!(stored.contains("before") && stored.contains("after"));
}

#[tokio::test]
async fn no_acknowledged_write_is_lost_when_the_leader_is_killed() {
    leader_ends(cluster(3).await, async |cluster, leader| {
        cluster.managers[leader].kill();
    })
    .await;
}

#[tokio::test]
async fn a_stopped_leader_transfers_leadership_first() {
    leader_ends(cluster(3).await, async |cluster, leader| {
        let status = cluster.managers[leader].stop().await.unwrap();
        assert!(status.success(), "{status}");
        let log = cluster.managers[leader].log();
        assert!(log.contains("leadership is handed over"), "{log}");
    })
    .await;
}

#[tokio::test]
async fn leadership_can_be_transferred_to_a_given_manager() {
    let cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let chosen = (leader + 1) % 3;
    let target = cluster.managers[chosen].name().to_owned();
    let request = TransferLeadershipRequest { target };
    // Ask a third manager, which forwards the request.
    let asked = &cluster.managers[(leader + 2) % 3];
    asked.raft_client().transfer_leadership(request).await.unwrap();
    asked
        .wait_for("the chosen manager to lead", SETTLE_LIMIT, async |_| {
            match cluster.managers[chosen].status().await {
                Ok(status) if status.is_leader => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await
        .unwrap();
    // The third manager may not know the new leader yet, and refuse the write. Then it is retried.
    create_surely(asked, "after-the-transfer").await;
}

#[tokio::test]
async fn writes_without_a_quorum_are_refused_and_work_again_after() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let (other, kept) = ((leader + 1) % 3, (leader + 2) % 3);
    create(&cluster.managers[kept], "before").await.unwrap();
    cluster.managers[leader].kill();
    cluster.managers[other].kill();
    let kept_manager = &cluster.managers[kept];
    kept_manager
        .wait_for("the reason for no writes", SETTLE_LIMIT, async |manager| {
            let mut request =
                tonic::Request::new(skep_proto::swarmkit::ListNodesRequest::default());
            request.set_timeout(std::time::Duration::from_secs(30));
            match manager.control_client().list_nodes(request).await {
                Err(status) if status.message().contains("The swarm does not have a leader") => {
                    Ok(())
                }
                other => Err(format!("{:?}", other.map(drop))),
            }
        })
        .await
        .unwrap();
    cluster.managers[other].restart().await.unwrap();
    create_surely(&cluster.managers[kept], "after").await;
    assert_eq!(names(&cluster.managers[kept]).await.len(), 2);
}

mod timed {
    use super::*;

    /// The leader runs on the only thread of this test.
    #[tokio::test]
    async fn a_leader_that_is_busy_for_longer_than_an_election_timeout_stays() {
        let others = cluster(2).await;
        let other = &others.managers[0];
        let leader = Member::start("busy", &Clock::system()).await;
        let token = other.keys().await.unwrap().manager_join_token;
        leader.join_at(other.addr().to_string(), &token).await.unwrap();
        other.wait_until_ready(3, 3).await.unwrap();
        let request = TransferLeadershipRequest { target: "busy".into() };
        other.raft_client().transfer_leadership(request).await.unwrap();
        let term = async |write| {
            // Both followers know the leader after that.
            for manager in &others.managers {
                create_surely(manager, &format!("{write}-{}", manager.name())).await;
            }
            let status =
                other.raft_client().get_raft_status(GetRaftStatusRequest {}).await.unwrap();
            assert!(!status.get_ref().swarmkit_compatible);
            status.get_ref().term
        };
        let before = term("before").await;
        std::thread::sleep(Duration::from_secs(4));
        assert_eq!(term("after").await, before);
    }
}
