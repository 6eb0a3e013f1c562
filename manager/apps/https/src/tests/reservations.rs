//! The addresses in a proxy's file stay reserved until the proxy has another file.

use skep_proto::swarmkit::{Node, Service, Task, TaskState, node_status::State};
use skep_records::{
    routed_addresses,
    testing::{Flaw, store_unreadable},
};

use super::world::{World, pass};
use crate::reservations::{Reservations, Routed};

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

/// Reservations that only the test changes. The tasks 5 and 6 are running.
async fn without_loops() -> (World, Reservations) {
    let mut world = World::new().await;
    world.stop_loops();
    world.deploy("web", &[]).await;
    world.start_task("web", "inner", 5).await;
    world.start_task("web", "inner", 6).await;
    let reservations =
        Reservations::new(world.store.clone(), ["edge".into(), "slow".into()].into());
    (world, reservations)
}

fn file_with(number: u8) -> Routed {
    Routed::new([([10, 0, 0, number].into(), number.to_string())].into())
}

#[tokio::test(start_paused = true)]
async fn the_addresses_of_each_file_that_a_daemon_may_have_stay_reserved() {
    for second in ["edge", "slow"] {
        let (world, reservations) = without_loops().await;
        reservations.reserve("edge", &file_with(6)).await.unwrap();
        reservations.reserve(second, &file_with(5)).await.unwrap();
        assert_eq!(reserved(&world).await, "5 6");
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_that_is_back_gets_no_file_while_the_record_calls_it_stale() {
    let (world, reservations) = without_loops().await;
    let stale_ids = || routed_addresses::get(&world.store.view()).unwrap().stale_daemon_ids;
    reservations.mark_stale("slow").await;
    reservations.reserve("edge", &file_with(5)).await.unwrap();
    assert_eq!(stale_ids(), ["slow"]);
    reservations.reserve("slow", &file_with(5)).await.unwrap();
    assert!(stale_ids().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_address_of_a_task_that_has_ended_is_not_reserved_any_more() {
    let (world, reservations) = without_loops().await;
    let fail = |task: &mut Task| task.status.as_mut().unwrap().set_state(TaskState::Failed);
    world.store.update(|tx| tx.modify::<Task>(&"6".parse().unwrap(), fail)).await.unwrap();
    for (number, is_reserved) in [(5, true), (6, false), (7, false)] {
        assert_eq!(reservations.reserve("edge", &file_with(number)).await.is_ok(), is_reserved);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_is_replaced_and_a_newer_one_allows_no_file() {
    for flaw in Flaw::ALL {
        let (world, reservations) = without_loops().await;
        let record = skep_proto::skep::RoutedAddresses::default();
        world.store.update(|tx| store_unreadable(tx, &record, flaw)).await.unwrap();
        assert_eq!(
            reservations.reserve("edge", &file_with(5)).await.is_ok(),
            flaw == Flaw::Damaged
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_spec_with_another_network_routes_to_no_old_task() {
    let world = serving().await;
    let change = |service: &mut Service| {
        service.spec.as_mut().unwrap().task.as_mut().unwrap().networks[0].target = "back".into()
    };
    world.store.update(|tx| tx.modify::<Service>(&"web".parse().unwrap(), change)).await.unwrap();
    assert!(!world.file().await.to_string().contains("10.0.0.5"));
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_keeps_its_addresses_after_the_removal_of_the_proxy() {
    let world = serving().await;
    let lose = |node: &mut Node| node.status.get_or_insert_default().set_state(State::Down);
    world.store.update(|tx| tx.modify::<Node>(&"edge".parse().unwrap(), lose)).await.unwrap();
    world.remove("proxy").await;
    assert_eq!(reserved(&world).await, "5");
}
