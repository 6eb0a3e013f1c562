//! A date that is 80 days ahead for a while.

use skep_proto::skep::{NotificationFormat as Format, NotificationItem as Item};

use super::{
    down, problem,
    world::{World, pass},
};

const SKEW_SECONDS: u64 = 80 * 24 * 60 * 60;

async fn wrong_date(world: &World, seconds: u64) {
    world.outside().skew_seconds = SKEW_SECONDS;
    pass(seconds).await;
    world.outside().skew_seconds = 0;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_date_changes_no_duration_and_makes_no_message_late() {
    let world = World::new().await;
    world.show(&[down("service-replicas", "db")], 600).await;
    world.set(&[]);
    wrong_date(&world, 120).await;
    assert_eq!(world.field("title")[1..], ["Skep: Resolved after 10 min: db was down"]);
}

#[tokio::test(start_paused = true)]
async fn what_only_a_wrong_date_finds_is_not_sent() {
    let world = World::new().await;
    pass(600).await;
    world.set(&[problem("node-certificate", &["a"])]);
    wrong_date(&world, 28).await;
    world.show(&[], 600).await;
    assert_eq!(world.counts(), []);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_was_added_at_a_wrong_date_hears_of_later_failures() {
    let world = World::new().await;
    world.remove("chat").await;
    pass(600).await;
    world.outside().skew_seconds = SKEW_SECONDS;
    world.add("chat", Format::Json).await;
    wrong_date(&world, 20).await;
    pass(60).await;
    world.show(&[Item { happened_at: 1680, ..problem("deployment-failed", &["a"]) }], 30).await;
    assert_eq!(world.counts(), [(1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_date_before_or_after_a_power_cut_does_not_change_its_times() {
    let (mut world, folder) = (World::new().await, tempfile::tempdir().unwrap());
    world.restart(0, folder.path(), "first").await;
    pass(590).await;
    wrong_date(&world, 20).await;
    world.outside().skew_seconds = SKEW_SECONDS;
    world.restart(390, folder.path(), "second").await;
    wrong_date(&world, 20).await;
    pass(45).await;
    let gap = world.notifier.leader_gap().unwrap();
    assert_eq!((gap.began_at, gap.ended_at), (1600, 2000));
}

#[tokio::test(start_paused = true)]
async fn a_date_that_stays_is_accepted() {
    let world = World::new().await;
    pass(600).await;
    world.outside().skew_seconds = SKEW_SECONDS;
    pass(310).await;
    assert_eq!(world.notifier.now(), 1910 + SKEW_SECONDS.cast_signed());
}
