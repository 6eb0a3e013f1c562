//! A network with IPv4 and IPv6 addresses.

use super::{operations::addresses_on, spec::overlay, web};
use crate::docker::services::scene::{Scene, describe};

const SUBNET: &str = "10.99.10.0/24";
const SUBNET_V6: &str = "fd99:10::/64";

/// Each engine uses an IPv6 address itself. No task may get the same one, so every task starts at
/// the first attempt.
pub async fn tasks_start_at_the_first_attempt(scene: &Scene) {
    let network = overlay("families").subnet(SUBNET).subnet(SUBNET_V6).ipv6();
    let network = scene.create_network(network).await;
    let service = scene.create(&web("both", 3).network(&network).without_address()).await;
    scene.wait_running(&service, 3).await;
    let tasks = scene.tasks(&service).await.unwrap();
    assert_eq!(tasks.len(), 3, "some did not start: {}", describe(&tasks));
    for task in &tasks {
        assert_eq!(addresses_on(task, &network).len(), 2, "{task:?}");
    }
    scene.remove_without_waiting(&service).await;
    scene.remove_network(&network).await;
}
