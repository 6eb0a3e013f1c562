//! Kills the managers in turn, at random times, while clients write.

use rand::RngExt as _;
use skep_testkit::writers::Writers;

use super::agreement::full_agreement;
use crate::managers::support::cluster;

const CRASHES: usize = 12;
/// Maximum writes between two crashes.
const WRITES_MAX: usize = 10;

#[tokio::test]
async fn crashes_lose_no_acknowledged_write() {
    let mut cluster = cluster(3).await;
    let clients = cluster.managers.iter().map(|manager| manager.control_client());
    let writers = Writers::start(clients.collect(), "crashes");
    for _ in 0..CRASHES {
        writers.acknowledged(rand::rng().random_range(1..=WRITES_MAX)).await.unwrap();
        let manager = &mut cluster.managers[rand::rng().random_range(0..3)];
        manager.kill();
        manager.spawn().unwrap();
    }
    full_agreement(&cluster).await;
    let written = writers.stop().await;
    for manager in &cluster.managers {
        written.check(&manager.control_client()).await.unwrap();
    }
}
