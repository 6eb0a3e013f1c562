//! An update moves a service to another network.

use std::collections::BTreeSet;

use super::{
    places::{Place, addresses, all_at_once},
    web,
};
use crate::docker::services::scene::Scene;

/// Services on the old network lose it, those on the new network find it, and the two networks stay
/// separate.
pub async fn a_service_moves_to_another_network(
    scene: &Scene,
    front: &str,
    back: &str,
    stays: &str,
) {
    let behind = scene.create(&web("behind", 1).network(back)).await;
    let mover = scene.create(&web("mover", 2).network(front)).await;
    scene.wait_running(&behind, 1).await;
    scene.wait_running(&mover, 2).await;
    let (stay, behind_places) =
        (scene.places(stays, front).await, scene.places(&behind, back).await);
    let moving = scene.places(&mover, front).await;
    scene.wait_reach(&stay, &moving).await;
    for name in ["behind", "tasks.behind"] {
        scene.wait_name(&stay, name, &BTreeSet::new()).await;
    }
    let is_apart = |place: &Place| match place.get(&behind_places[0].address) {
        Err(_) => Ok(()),
        Ok(answer) => Err(answer),
    };
    assert_eq!(all_at_once(&stay, is_apart), Ok(()), "the networks are not apart");
    let before = addresses(&moving);

    scene.update(&mover, &web("mover", 2).only_network(back)).await;
    scene
        .wait("the tasks to be on the other network", async |scene| {
            let tasks = scene.tasks(&mover).await?;
            let wanted = crate::docker::services::scene::running(&tasks);
            let networks: Vec<Vec<&str>> = wanted
                .map(|task| {
                    let networks = task.networks.iter().filter_map(|a| a.network.as_ref());
                    networks.map(|network| network.id.as_str()).collect()
                })
                .collect();
            if networks == [[back], [back]] { Ok(()) } else { Err(format!("{networks:?}")) }
        })
        .await;
    scene.wait_running(&mover, 2).await;
    let moved = scene.places(&mover, back).await;
    scene.wait_reach(&behind_places, &moved).await;
    scene.wait_name(&behind_places, "tasks.mover", &addresses(&moved)).await;
    for name in ["mover", "tasks.mover"] {
        scene.wait_name(&stay, name, &BTreeSet::new()).await;
    }
    let old_and_new: Vec<String> = before.into_iter().chain(addresses(&moved)).collect();
    let is_gone = |address: &String| match stay[0].get(address) {
        Err(_) => Ok(()),
        Ok(answer) => Err(format!("{address}: {answer}")),
    };
    assert_eq!(all_at_once(&old_and_new, is_gone), Ok(()), "the tasks are still reached");
    let service = scene.service(&mover).await.unwrap();
    let own = &service.endpoint.unwrap_or_default().virtual_ips;
    let on: Vec<&str> = own.iter().map(|vip| vip.network_id.as_str()).collect();
    assert_eq!(on, [back], "the service has an address on its new network only");
    scene.remove_without_waiting(&mover).await;
    scene.remove_without_waiting(&behind).await;
}
