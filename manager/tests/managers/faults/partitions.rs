//! Network partitions, in both directions or in one.

use skep_proto::swarmkit::ListConfigsRequest;
use skep_testkit::{
    network,
    skepd_process::{SETTLE_LIMIT, Skepd},
    writers::Writers,
};

use super::{
    agreement::{Leadership, agreement, full_agreement},
    fresh_reads::answer_holds,
    split_network::SplitNetwork,
};
use crate::managers::support::{create, create_surely, names};

/// Number of acknowledged writes that shows that the cluster works.
const PROGRESS: usize = 20;
/// Number of times that a follower is disconnected.
const FLAPS: usize = 3;
const NO_LEADER: &str = "The swarm does not have a leader";

#[tokio::test]
async fn a_disconnected_leader_is_replaced_and_returns_no_stale_data() {
    if network::skipped() {
        return;
    }
    let split = SplitNetwork::form().await;
    let writers = split.write("leader");

    println!("nothing gets through in either direction");
    let cut_off = cut_leader_off(&split, &writers, SplitNetwork::cut).await;
    wait_until_no_leader_is_reported(&split.cluster.managers[cut_off.leader]).await;
    heal(&split, cut_off).await;

    println!("the leader hears the others, and they do not hear it");
    let cut_off = cut_leader_off(&split, &writers, SplitNetwork::cut_one_way).await;
    heal(&split, cut_off).await;

    println!("the others hear the leader, and it does not hear them");
    let deafen = |split: &SplitNetwork, leader, other| split.cut_one_way(other, leader);
    let cut_off = cut_leader_off(&split, &writers, deafen).await;
    heal(&split, cut_off).await;

    split.check(writers).await;
}

/// Cuts the leader off from the others with `cut`, and waits until they elect another and accept
/// writes. Returns the former leader.
async fn cut_leader_off(
    split: &SplitNetwork,
    writers: &Writers,
    cut: impl Fn(&SplitNetwork, usize, usize),
) -> Leadership {
    let before = full_agreement(&split.cluster).await;
    for follower in before.followers() {
        cut(split, before.leader, follower);
    }
    let after = agreement(&split.cluster, &before.followers()).await;
    assert!(after.term > before.term, "{before:?} {after:?}");
    writers.acknowledged(PROGRESS).await.unwrap();
    before
}

/// Heals the network while the former leader gets read requests. It must not return stale data.
async fn heal(split: &SplitNetwork, cut_off: Leadership) {
    let managers = &split.cluster.managers;
    let newest = format!("newest-{}", cut_off.term);
    create_surely(&managers[cut_off.followers()[0]], &newest).await;
    tokio::join!(answer_holds(&managers[cut_off.leader], &newest), split.heal());
    assert!(names(&managers[cut_off.leader]).await.contains(&newest));
}

/// Waits until this manager reports that there is no leader. Until then, reads and writes fail.
async fn wait_until_no_leader_is_reported(manager: &Skepd) {
    manager
        .wait_for("to say that there is no leader", SETTLE_LIMIT, async |manager| {
            let mut control = manager.control_client();
            let read = control.list_configs(ListConfigsRequest::default());
            let (read, write) = tokio::join!(read, create(manager, "nowhere"));
            let refusals = [read.unwrap_err(), write.unwrap_err()];
            let explained = refusals.iter().all(|status| status.message().contains(NO_LEADER));
            if explained { Ok(()) } else { Err(format!("{refusals:?}")) }
        })
        .await
        .unwrap();
}

mod timed {
    use super::*;

    #[tokio::test]
    async fn a_disconnected_follower_returns_without_an_election() {
        if network::skipped() {
            return;
        }
        let split = SplitNetwork::form().await;
        let writers = split.write("follower");
        let before = full_agreement(&split.cluster).await;
        let [away, other] = before.followers();

        println!("it is cut off from the leader alone, and asks the third manager for its vote");
        split.cut(before.leader, away);
        split.wait_until_leader_known(away, false).await;
        wait_until_no_leader_is_reported(&split.cluster.managers[away]).await;
        writers.acknowledged(PROGRESS).await.unwrap();
        assert_eq!(agreement(&split.cluster, &[before.leader, other]).await, before);

        println!("it is cut off from both");
        split.cut(other, away);
        writers.acknowledged(PROGRESS).await.unwrap();
        assert_eq!(split.heal().await, before);

        println!("its link flaps");
        for _ in 0..FLAPS {
            split.hosts[away].unplug().unwrap();
            split.wait_until_leader_known(away, false).await;
            split.hosts[away].plug_in().unwrap();
            split.wait_until_leader_known(away, true).await;
        }
        writers.acknowledged(PROGRESS).await.unwrap();
        assert_eq!(full_agreement(&split.cluster).await, before);
        split.check(writers).await;
    }
}
