//! When the leader repeats its command to a proxy's daemon.

use std::sync::Arc;

use tokio_util::task::AbortOnDropHandle;

use super::world::{World, pass};
use crate::{Https, proxies::Proxies};

/// A world with the real interval of repetitions, and its leader.
async fn at_rest() -> (World, AbortOnDropHandle<()>) {
    let mut world = World::new().await;
    world.stop_loops();
    let https = Https { proxies: Arc::new(Proxies::new(world.outside.clone())), ..world.https() };
    let leader = AbortOnDropHandle::new(tokio::spawn(https.run()));
    pass(60).await;
    // The next repetition is then as far away as it can be.
    let commands = world.outside.state.lock().commands;
    while world.outside.state.lock().commands == commands {
        pass(1).await;
    }
    (world, leader)
}

fn lose_file(world: &World) {
    world.outside.state.lock().daemons.clear();
}

fn has_file(world: &World) -> bool {
    world.outside.state.lock().daemons.get("edge").is_some_and(|(_, file)| !file.is_empty())
}

#[tokio::test(start_paused = true)]
async fn a_proxy_at_rest_gets_six_commands_a_minute() {
    let (world, _leader) = at_rest().await;
    world.outside.state.lock().commands = 0;
    pass(600).await;
    assert_eq!(world.outside.state.lock().commands, 60);
}

#[tokio::test(start_paused = true)]
async fn a_daemon_that_has_restarted_gets_its_command_within_two_seconds() {
    let (world, _leader) = at_rest().await;
    lose_file(&world);
    world.outside.state.lock().are_daemons_away = true;
    let ended_links = world.outside.state.lock().ended_links.clone().unwrap();
    ended_links.unbounded_send("edge".into()).unwrap();
    pass(4).await;
    assert!(!has_file(&world));
    world.outside.state.lock().are_daemons_away = false;
    pass(2).await;
    assert!(has_file(&world));
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_replaced_right_after_a_change_is_sent_again_within_two_seconds() {
    let (world, _leader) = at_rest().await;
    world.deploy("web", &["skep.https=shop.example.org:80"]).await;
    pass(1).await;
    lose_file(&world);
    pass(2).await;
    assert!(has_file(&world));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_file_returns_within_ten_seconds() {
    let (world, _leader) = at_rest().await;
    lose_file(&world);
    pass(10).await;
    assert!(has_file(&world));
}
