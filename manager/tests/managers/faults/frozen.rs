//! Freezes the leader's process for a while, as on a machine that swaps or a virtual machine that
//! is migrated.

use std::time::Duration;

use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::swarmkit::{ListClustersRequest, ListConfigsRequest};
use skep_testkit::{skepd_process::SETTLE_LIMIT, writers::Writers};
use tokio::time::timeout;

use super::{
    agreement::{agreement, full_agreement},
    fresh_reads::answer_holds,
};
use crate::managers::support::{cluster, create, create_surely, names};

/// Another manager leads in each round.
const ROUNDS: usize = 2;
/// Number of acknowledged writes that shows that the cluster works.
const PROGRESS: usize = 20;
/// Workers whose calls one follower forwards on one connection.
const WORKERS: usize = 200;
/// Longer than an election, and shorter than a call may take.
const CALL_ENDS_WITHIN: Duration = Duration::from_secs(15);

#[tokio::test]
async fn a_frozen_leader_is_replaced_and_returns_no_stale_data() {
    let cluster = cluster(3).await;
    let clients = cluster.managers.iter().map(|manager| manager.control_client());
    let writers = Writers::start(clients.collect(), "frozen");
    for round in 0..ROUNDS {
        let before = full_agreement(&cluster).await;
        let followers = before.followers();
        let (frozen, other) = (&cluster.managers[before.leader], &cluster.managers[followers[0]]);
        frozen.freeze();
        let after = agreement(&cluster, &followers).await;
        assert!(after.term > before.term, "{before:?} {after:?}");
        writers.acknowledged(PROGRESS).await.unwrap();
        let newest = format!("newest-{round}");
        create_surely(other, &newest).await;

        // Both requests are in its socket when it resumes and still considers itself the leader.
        let late = format!("late-{round}");
        let thaw = async {
            // A round trip to another process ensures that they were sent.
            other.status().await.unwrap();
            frozen.thaw();
        };
        let ((), written, ()) =
            tokio::join!(answer_holds(frozen, &newest), create(frozen, &late), thaw);
        full_agreement(&cluster).await;
        if written.is_ok() {
            assert!(names(other).await.contains(&late), "{late} was acknowledged and is lost");
        }
    }
    let written = writers.stop().await;
    for manager in &cluster.managers {
        written.check(&manager.control_client()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_behind_a_follower_survive_a_frozen_leader() {
    let cluster = cluster(3).await;
    let before = full_agreement(&cluster).await;
    let followers = before.followers();
    let (leader, follower) = (&cluster.managers[before.leader], &cluster.managers[followers[0]]);
    let token = follower.keys().await.unwrap().worker_join_token.parse().unwrap();
    let options = FleetOptions::new(vec![follower.addr().to_string()], token);
    let fleet = Fleet::join(options, WORKERS).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();

    leader.freeze();
    agreement(&cluster, &followers).await;
    create_surely(follower, "meanwhile").await;
    leader.thaw();
    full_agreement(&cluster).await;
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    follower.wait_until_ready(WORKERS + 3, 3).await.unwrap();
}

mod timed {
    use super::*;

    /// Each follower has forwarded a call when the leader stops, and has not noticed.
    #[tokio::test]
    async fn calls_that_a_frozen_leader_was_sent_end_when_another_one_leads() {
        let cluster = cluster(3).await;
        let before = full_agreement(&cluster).await;
        let [one, other] = before.followers().map(|place| &cluster.managers[place]);
        // Connections to the leader are open from now on.
        tokio::join!(create_surely(one, "one"), create_surely(other, "other"));

        cluster.managers[before.leader].freeze();
        let (mut reads, mut clusters) = (one.control_client(), other.control_client());
        let calls = tokio::join!(
            timeout(CALL_ENDS_WITHIN, create(one, "written")),
            timeout(CALL_ENDS_WITHIN, reads.list_configs(ListConfigsRequest::default())),
            timeout(CALL_ENDS_WITHIN, clusters.list_clusters(ListClustersRequest::default())),
        );
        let hanging = [calls.0.is_err(), calls.1.is_err(), calls.2.is_err()];
        assert_eq!(
            hanging, [false; 3],
            "a write, a list of configs, a list of clusters: {calls:?}"
        );
        assert!(calls.1.unwrap().is_ok() && calls.2.unwrap().is_ok(), "reads are made again");
    }
}
