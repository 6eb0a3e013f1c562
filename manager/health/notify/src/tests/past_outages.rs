//! Outages that were over before anybody was told.

use skep_proto::skep::{LeaderGap, NotificationItem as Item};

use super::{
    down, problem,
    world::{World, pass},
};
use crate::SWARM_WAS_DOWN;

/// The service db starts for this long, and then runs.
async fn start(world: &World, seconds: u64, has_failed: bool) {
    world.outside().check.expected = vec![down("service-replicas", "db")];
    world.outside().check.failed_services = has_failed.then(|| "db".into()).into_iter().collect();
    pass(seconds).await;
    world.outside().check.expected.clear();
    world.outside().check.running_services = ["db".into()].into();
}

fn power_cut(began_at: i64, ended_at: i64) -> Item {
    let item = problem(SWARM_WAS_DOWN, &["db"]);
    Item { subject: "the swarm".into(), happened_at: ended_at, began_at, ended_at, ..item }
}

#[tokio::test(start_paused = true)]
async fn an_untold_outage_is_one_message_with_its_times() {
    let mut world = World::new().await;
    pass(100).await;
    start(&world, 40, true).await;
    pass(60).await;
    world.show(&[problem("node-down", &["a"])], 60).await;
    world.elect();
    pass(600).await;
    assert_eq!(world.counts(), [(1, 0), (1, 0)]);
    assert_eq!(world.field("title")[0], "Skep: db was down for about 40 s");
    assert_eq!(
        world.lines()[0],
        "Past problem: service db was down from about 1970-01-01 00:18:20 until 00:19:00 UTC, and runs again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_planned_stop_a_quick_restart_and_a_removal_are_no_past_outage() {
    for (seconds, has_failed, is_removed, count) in
        [(300, false, false, 0), (15, true, false, 0), (40, true, true, 0), (40, true, false, 1)]
    {
        let world = World::new().await;
        start(&world, seconds, has_failed).await;
        if is_removed {
            world.outside().check.running_services.clear();
        }
        pass(600).await;
        assert_eq!(world.counts().len(), count, "{seconds} {has_failed} {is_removed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_was_told_is_not_told_again_as_a_past_one() {
    let world = World::new().await;
    start(&world, 40, true).await;
    world.show(&[down("service-replicas", "db")], 60).await;
    world.show(&[], 600).await;
    assert_eq!(world.counts(), [(1, 0), (0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_is_one_message_for_all_leaders_and_includes_the_start_of_its_services() {
    let mut world = World::new().await;
    pass(1000).await;
    start(&world, 40, true).await;
    world.show(&[power_cut(1400, 2000)], 120).await;
    world.elect();
    world.show(&[power_cut(1420, 2005)], 600).await;
    assert_eq!(world.field("title"), ["Skep: the swarm was down for about 10 min"]);
    world.show(&[power_cut(2500, 2700)], 10).await;
    assert_eq!(world.counts().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_from_before_a_receiver_is_not_sent() {
    let world = World::new().await;
    world.show(&[power_cut(100, 1001)], 60).await;
    assert_eq!(world.counts(), []);
}

#[tokio::test(start_paused = true)]
async fn a_manager_knows_since_when_it_was_off_and_whether_its_machine_has_booted() {
    for (boot, has_rebooted) in [("first", false), ("second", true)] {
        let (mut world, folder) = (World::new().await, tempfile::tempdir().unwrap());
        world.restart(0, folder.path(), "first").await;
        pass(630).await;
        assert_eq!(world.notifier.leader_gap(), None);
        world.restart(370, folder.path(), boot).await;
        pass(50).await;
        let expected = LeaderGap { began_at: 1600, ended_at: 2000, has_rebooted };
        assert_eq!(world.notifier.leader_gap(), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_just_after_the_boot_does_not_lose_the_gap() {
    let (mut world, folder) = (World::new().await, tempfile::tempdir().unwrap());
    world.restart(0, folder.path(), "first").await;
    pass(10).await;
    world.restart(600, folder.path(), "second").await;
    pass(20).await;
    world.restart(2, folder.path(), "second").await;
    pass(50).await;
    let gap = world.notifier.leader_gap().unwrap();
    assert_eq!((gap.began_at, gap.has_rebooted), (1000, true));
}

#[tokio::test(start_paused = true)]
async fn a_swarm_without_receivers_writes_no_file() {
    let (mut world, folder) = (World::new().await, tempfile::tempdir().unwrap());
    world.remove("chat").await;
    world.restart(0, folder.path(), "first").await;
    pass(600).await;
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_outage_does_not_end_while_its_tasks_crash_soon_after_their_start() {
    let world = World::new().await;
    world.show(&[down("service-replicas", "db")], 60).await;
    world.outside().check.restarted_services = ["db".into()].into();
    world.show(&[], 600).await;
    assert_eq!(world.counts(), [(1, 0)]);
    world.outside().check.restarted_services.clear();
    pass(10).await;
    assert_eq!(world.counts(), [(1, 0), (0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_outage_of_a_site_includes_the_time_in_which_the_nodes_have_confirmed_it() {
    let world = World::new().await;
    pass(100).await;
    world.show(&[down("site-down", "web")], 45).await;
    world.show(&[], 600).await;
    assert_eq!(world.field("title")[1], "Skep: Resolved after 52 s: web was down");
}

#[tokio::test(start_paused = true)]
async fn the_problem_of_a_machine_does_not_end_when_a_lost_address_explains_it() {
    let world = World::new().await;
    world.show(&[problem("engine-frozen", &["a"])], 60).await;
    world.show(&[problem("address-lost", &["a"])], 600).await;
    assert_eq!(world.counts(), [(1, 0), (1, 0)]);
    world.show(&[], 600).await;
    assert_eq!(world.counts()[2], (0, 2));
}

#[test]
fn an_outage_that_seems_to_end_before_it_began_has_an_unknown_length() {
    for began_at in [60, 90] {
        let period = crate::text::period(began_at, 60);
        assert_eq!(period, "for an unknown time, until about 1970-01-01 00:01:00 UTC");
    }
}
