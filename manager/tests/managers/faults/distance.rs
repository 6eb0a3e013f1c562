//! Managers with a long network delay between them.

use std::{ops::RangeInclusive, time::Duration};

use futures::future::join_all;
use skep_proto::{skep::TransferLeadershipRequest, swarmkit::ListConfigsRequest};
use skep_testkit::{
    skepd_process::{SkepdCluster, SkepdOptions},
    writers::Writers,
};

use super::agreement::full_agreement;
use crate::managers::support::skepd;

/// Minimum delay in each direction, varying, as between continents.
const DELAY_MIN: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_millis(80);
const WRITES: usize = 100;

/// A round trip takes longer than a few ticks of the raft group, and less than an election timeout.
const FAR: RangeInclusive<Duration> = Duration::from_millis(190)..=Duration::from_millis(210);
/// One after another: each may come while the question for another one is under way.
const READS: usize = 2;
/// On a busy machine there may be an election, which rightly refuses what is asked meanwhile.
const ROUNDS: usize = 3;

async fn cluster(delay: RangeInclusive<Duration>) -> SkepdCluster {
    let options = (1..=3).map(|number| {
        let mut options = SkepdOptions::new(skepd(), format!("manager-{number}"));
        options.delay = Some(delay.clone());
        options
    });
    SkepdCluster::form_with(options).await.unwrap()
}

/// Reads at each manager, and gives the refusals.
async fn refused_reads(cluster: &SkepdCluster) -> Vec<String> {
    let reads = cluster.managers.iter().map(|manager| async move {
        let mut control = manager.control_client();
        let (configs, keys) =
            tokio::join!(control.list_configs(ListConfigsRequest::default()), manager.keys());
        let refusals =
            [configs.err().map(|it| it.to_string()), keys.err().map(|it| it.to_string())];
        refusals.map(|refusal| refusal.map(|text| format!("{}: {text}", manager.name())))
    });
    join_all(reads).await.into_iter().flatten().flatten().collect()
}

#[tokio::test]
async fn managers_that_are_far_apart_answer_reads_and_hand_over() {
    let cluster = cluster(Duration::ZERO..=Duration::ZERO).await;
    cluster.managers.iter().for_each(|manager| manager.set_delay(FAR));
    let mut failed = Vec::new();
    for _ in 0..ROUNDS {
        let before = full_agreement(&cluster).await;
        failed.clear();
        for _ in 0..READS {
            failed.extend(refused_reads(&cluster).await);
        }
        let [asked, next] = before.followers().map(|place| &cluster.managers[place]);
        let request = TransferLeadershipRequest { target: next.name().to_owned() };
        let handed_over = asked.raft_client().transfer_leadership(request).await;
        failed.extend(handed_over.err().map(|status| format!("the handover: {status}")));
        if failed.is_empty() {
            return;
        }
    }
    panic!("{failed:#?}");
}

mod timed {
    use super::*;

    #[tokio::test]
    async fn a_long_network_delay_causes_no_lost_write_and_no_election() {
        let cluster = cluster(DELAY_MIN..=DELAY_MAX).await;
        let before = full_agreement(&cluster).await;
        let clients = cluster.managers.iter().map(|manager| manager.control_client());
        let writers = Writers::start(clients.collect(), "distance");
        writers.acknowledged(WRITES).await.unwrap();
        let written = writers.stop().await;
        assert!(written.unknown.is_empty(), "these failed: {:?}", written.unknown);
        assert_eq!(full_agreement(&cluster).await, before);
        for manager in &cluster.managers {
            written.check(&manager.control_client()).await.unwrap();
        }
    }
}
