//! The addresses in a proxy's file stay reserved until the proxy has another file.

use skep_proto::swarmkit::{Node, Service, Task, node_status::State};
use skep_resources::routed_addresses;

use super::world::{World, pass};

/// The last numbers of the reserved addresses, some seconds later.
async fn reserved(world: &World) -> String {
    pass(5).await;
    let record = routed_addresses::get(&world.store.view()).unwrap();
    let addresses = routed_addresses::decode(&record.addresses);
    Vec::from_iter(addresses.iter().map(ToString::to_string)).join(" ").replace("10.0.0.", "")
}

async fn serving() -> World {
    let world = World::new().await;
    world.deploy("web", &["skep.https=a.org"]).await;
    world.start_task("web", "inner", 5).await;
    assert_eq!(reserved(&world).await, "5");
    world
}

async fn replace_task(world: &World, number: u8) {
    world.start_task("web", "inner", number + 1).await;
    let id = number.to_string().parse().unwrap();
    world.store.update(|tx| tx.remove::<Task>(&id)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_silent_daemon_keeps_only_the_addresses_of_its_last_file_under_each_leader() {
    let mut world = serving().await;
    world.outside.state.lock().are_daemons_away = true;
    for number in 5..9 {
        replace_task(&world, number).await;
        assert_eq!(reserved(&world).await, "5");
        world.change_leader();
    }
    world.outside.state.lock().are_daemons_away = false;
    assert_eq!(reserved(&world).await, "9");
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_keeps_its_addresses_until_it_is_removed() {
    let mut world = serving().await;
    world.start_task("proxy", "inner", 2).await;
    let edge = "edge".parse().unwrap();
    let lose = |node: &mut Node| node.status.get_or_insert_default().set_state(State::Down);
    world.store.update(|tx| tx.modify::<Node>(&edge, lose)).await.unwrap();
    pass(5).await;
    for number in 5..8 {
        replace_task(&world, number).await;
        assert_eq!(reserved(&world).await, format!("5 {}", number + 1));
        world.change_leader();
    }
    world.store.update(|tx| tx.remove::<Node>(&edge)).await.unwrap();
    pass(60).await;
    assert_eq!(reserved(&world).await, "8");
}

#[tokio::test(start_paused = true)]
async fn no_file_is_sent_before_its_addresses_are_stored() {
    let mut world = serving().await;
    world.outside.state.lock().are_daemons_away = true;
    replace_task(&world, 5).await;
    world.refuse_writes(true);
    world.outside.state.lock().are_daemons_away = false;
    pass(10).await;
    assert!(!world.file().await.to_string().contains("10.0.0.6"));
    world.refuse_writes(false);
    pass(10).await;
    assert!(world.file().await.to_string().contains("10.0.0.6"));
}

#[tokio::test(start_paused = true)]
async fn without_a_proxy_nothing_is_reserved() {
    let world = serving().await;
    world.remove("proxy").await;
    assert_eq!(reserved(&world).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_spec_without_the_proxys_network_routes_to_no_old_task() {
    let world = serving().await;
    let leave = |service: &mut Service| {
        service.spec.as_mut().unwrap().task.as_mut().unwrap().networks.clear()
    };
    world.store.update(|tx| tx.modify::<Service>(&"web".parse().unwrap(), leave)).await.unwrap();
    assert!(!world.file().await.to_string().contains("10.0.0.5"));
}
