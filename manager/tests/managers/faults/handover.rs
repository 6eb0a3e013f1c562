//! Leaders that are stopped with SIGTERM, as for an upgrade.

use skep_testkit::writers::Writers;

use super::agreement::full_agreement;
use crate::managers::support::cluster;

/// Another manager leads in each round.
const ROUNDS: usize = 2;
/// Number of acknowledged writes that shows that the cluster works.
const PROGRESS: usize = 20;

mod timed {
    use super::*;

    #[tokio::test]
    async fn stopping_a_leader_causes_one_election_and_no_failed_write() {
        let mut cluster = cluster(3).await;
        for round in 0..ROUNDS {
            let before = full_agreement(&cluster).await;
            let clients = before.followers().map(|it| cluster.managers[it].control_client());
            let writers = Writers::start(clients.to_vec(), &format!("round-{round}"));
            writers.acknowledged(PROGRESS).await.unwrap();
            let status = cluster.managers[before.leader].stop().await.unwrap();
            assert!(status.success(), "{status}");
            writers.acknowledged(PROGRESS).await.unwrap();
            let written = writers.stop().await;
            assert!(written.unknown.is_empty(), "these failed: {:?}", written.unknown);

            cluster.managers[before.leader].restart().await.unwrap();
            assert_eq!(full_agreement(&cluster).await.term, before.term + 1);
            for manager in &cluster.managers {
                written.check(&manager.control_client()).await.unwrap();
            }
        }
    }
}
