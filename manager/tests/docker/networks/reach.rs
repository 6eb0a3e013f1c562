//! Connections between containers on different engines.

use std::collections::BTreeSet;

use super::{operations::without_length, places::addresses, web};
use crate::docker::services::scene::Scene;

/// All containers of the service reach each other by address, and names resolve correctly.
pub async fn containers_reach_each_other_by_address_and_name(
    scene: &Scene,
    network: &str,
    web_service: &str,
) {
    let places = scene.places(web_service, network).await;
    let engines: BTreeSet<&str> = places.iter().map(|place| place.engine.name()).collect();
    assert_eq!((places.len(), engines.len()), (3, 3), "they are on different engines");
    assert_eq!(addresses(&places).len(), 3, "no two have the same address");
    scene.wait_reach(&places, &places).await;
    scene.wait_name(&places, "tasks.web", &addresses(&places)).await;
    let service = scene.service(web_service).await.unwrap();
    let own = &service.endpoint.unwrap_or_default().virtual_ips;
    let own: BTreeSet<String> = own.iter().map(|vip| without_length(&vip.addr)).collect();
    assert_eq!(own.len(), 1, "one address of the service, on its only network: {own:?}");
    assert!(own.is_disjoint(&addresses(&places)));
    scene.wait_name(&places, "web", &own).await;

    // Without a virtual IP, the service name resolves to its tasks.
    let plain = scene.create(&web("plain", 2).network(network).without_address()).await;
    scene.wait_running(&plain, 2).await;
    let service = scene.service(&plain).await.unwrap();
    assert_eq!(service.endpoint.unwrap_or_default().virtual_ips, []);
    let others = scene.places(&plain, network).await;
    scene.wait_name(&places, "plain", &addresses(&others)).await;
    scene.wait_reach(&places, &others).await;
    scene.wait_reach(&others, &places).await;
    scene.remove_without_waiting(&plain).await;
    scene.wait_name(&places, "plain", &BTreeSet::new()).await;
}

/// Connections survive the loss of the leader, and the next leader connects new tasks.
pub async fn outlives_the_leader(scene: &mut Scene, network: &str, web_service: &str) {
    let before = scene.places(web_service, network).await;
    let known = addresses(&before);
    drop(before);
    scene.kill_leader().await;
    let more = 6;
    let spec = web("web", more).network(network);
    scene.update(web_service, &spec).await;
    scene.wait_running(web_service, more as usize).await;
    let places = scene.places(web_service, network).await;
    assert!(addresses(&places).is_superset(&known), "addresses of running containers changed");
    assert_eq!(addresses(&places).len(), more as usize, "no two have the same address");
    scene.wait_reach(&places, &places).await;
    scene.wait_name(&places, "tasks.web", &addresses(&places)).await;
}
