//! Both loops and the service with the real store, in virtual time.

mod causes;
mod extent;
mod failed_changes;
mod mail;
mod past_outages;
mod receivers;
mod world;
mod wrong_date;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_proto::skep::{NotificationFormat as Format, NotificationItem as Item};
use skep_work::{Activity, failures};

use self::world::{World, pass};

fn problem(kind: &str, objects: &[&str]) -> Item {
    Item {
        kind: kind.into(),
        object_ids: objects.iter().map(|id| (*id).into()).collect(),
        is_problem: true,
        what: format!("{kind} {}", objects.join(" ")),
        subject: objects.join(", "),
        ..Default::default()
    }
}

fn down(kind: &str, object: &str) -> Item {
    Item { is_down: true, ..problem(kind, &[object]) }
}

fn warning(kind: &str, objects: &[&str]) -> Item {
    Item { is_problem: false, ..problem(kind, objects) }
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_is_two_messages_whenever_the_leader_changes() {
    check_lost_node(17).await;
}

async fn check_lost_node(seconds_between_tries: usize) {
    let services = (0..50).map(|number| problem("service-replicas", &[&format!("s{number}")]));
    let lost = Vec::from_iter([problem("node-down", &["a"])].into_iter().chain(services));
    for change_at in (0..180).step_by(seconds_between_tries) {
        let mut world = World::new().await;
        for second in 0..240 {
            match second {
                1 => world.set(&lost[..1]),
                8 => world.set(&lost),
                31 if change_at > 31 => assert_eq!(world.field("title").len(), 1),
                100 => world.set(&lost[1..]),
                115 => world.set(&[]),
                _ => {}
            }
            if second == change_at {
                world.elect();
            }
            pass(1).await;
        }
        assert_eq!(world.counts(), [(51, 0), (0, 51)], "{change_at}");
        assert!(world.field("text")[0].contains("s49"), "each service is named");
    }
}

#[tokio::test(start_paused = true)]
async fn flickers_and_deployments_are_not_reported_and_flapping_only_at_first() {
    let world = World::new().await;
    world.outside().check.expected = vec![problem("service-replicas", &["new"])];
    for _ in 0..10 {
        world.show(&[problem("node-down", &["a"]), warning("disk-slow", &["b"])], 15).await;
        world.show(&[warning("disk-slow", &["b"])], 200).await;
        world.show(&[], 10).await;
    }
    assert_eq!(world.field("text"), [""; 0]);
    // A lost machine waits for services that are starting.
    world.outside().check.expected.clear();
    for _ in 0..50 {
        world.show(&[problem("node-down", &["c"])], 60).await;
        world.show(&[], 120).await;
    }
    assert_eq!(world.field("text").len(), 5);
    pass(900).await;
    assert_eq!(world.lines()[5..], ["Resolved: c: the node is no longer down"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_reported_at_the_first_check() {
    let world = World::new().await;
    world.show(&[problem("disk-space", &["a"])], 6).await;
    assert_eq!(world.counts(), [(1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_checked_is_not_resolved() {
    let world = World::new().await;
    world.show(&[problem("disk-hangs", &["a"]), problem("service-failures", &["s"])], 60).await;
    world.outside().check.truncated_kinds = vec!["service-replicas".into()];
    world.show(&[problem("manager-unreachable", &["a"])], 600).await;
    assert_eq!(world.counts(), [(2, 0), (1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn objects_end_on_their_own_warnings_escalate_and_failures_have_no_end() {
    let world = World::new().await;
    let failure = |id, happened_at| Item { happened_at, ..problem("deployment-failed", &[id]) };
    world.show(&[problem("node-down", &["a", "b"])], 60).await;
    world.show(&[problem("nodes-held", &["b"])], 60).await;
    world.show(&[warning("node-disk", &["c"])], 600).await;
    world.show(&[problem("node-disk", &["c"])], 60).await;
    world
        .show(&[warning("node-disk", &["c"]), failure("old", 1), failure("new", i64::MAX)], 600)
        .await;
    world.show(&[], 600).await;
    assert_eq!(
        world.lines(),
        [
            "Problem: node-down a b",
            "Resolved: a: the node is no longer down",
            "Resolved: b: the node is no longer down",
            "Warning: node-disk c",
            "Problem: node-disk c",
            "Problem: deployment-failed new",
            "Improved after 55 s: c",
            "Still open: node-disk c",
            "Resolved: c: Docker's disk is no longer nearly full",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_failing_receiver_is_retried_with_backoff_and_delays_no_heartbeat() {
    let world = World::new().await;
    world.add("beat", Format::Heartbeat).await;
    world.outside().is_down = true;
    world.show(&[problem("node-down", &["a"])], 1800).await;
    world.show(&[], 1790).await;
    assert_eq!(world.outside().heartbeats, 120);
    assert!((55..70).contains(&world.outside().refusals));
    world.outside().is_down = false;
    pass(61).await;
    assert_eq!(world.lines(), ["Problem: node-down a", "Resolved: a: the node is no longer down"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_monitor_does_not_delay_the_next_heartbeat() {
    let world = World::new().await;
    world.outside().answer_seconds = 9;
    world.add("beat", Format::Heartbeat).await;
    pass(310).await;
    assert_eq!(world.outside().heartbeats, 11);
}

#[tokio::test(start_paused = true)]
async fn a_failing_receiver_is_recorded_until_its_first_success() {
    failures::record_in_thread();
    let world = World::new().await;
    world.outside().is_down = true;
    world.show(&[problem("node-down", &["a"])], 600).await;
    let failing = failures::current().remove(0);
    assert_eq!((failing.activity, &*failing.subject), (Activity::Notifications, "chat"));
    world.outside().is_down = false;
    while world.field("text").is_empty() {
        assert_eq!(failures::current().len(), 1);
        pass(1).await;
    }
    assert_eq!(failures::current(), []);
}

/// From the user's side: beginnings and ends alternate, and the last word is true.
#[tokio::test(start_paused = true)]
async fn the_receiver_learns_the_truth_through_elections_and_outages() {
    check_elections_and_outages(4).await;
}

async fn check_elections_and_outages(seeds: u64) {
    for seed in 0..seeds {
        let (mut world, mut rng) = (World::new().await, StdRng::seed_from_u64(seed));
        let all = ["a", "b", "c"].map(|id| problem("node-down", &[id]));
        let mut present = Vec::new();
        for _ in 0..60 {
            match rng.random_range(0..6) {
                0 => world.elect(),
                1 => world.outside().is_down = rng.random(),
                _ => present = all.iter().filter(|_| rng.random()).cloned().collect(),
            }
            world.show(&present, rng.random_range(1..100)).await;
        }
        world.outside().is_down = false;
        pass(1200).await;
        let told = world.lines().join("\n");
        for item in &all {
            let mut is_open = false;
            let end = format!("Resolved: {}:", item.subject);
            for line in
                told.lines().filter(|line| line.ends_with(&item.what) || line.starts_with(&end))
            {
                assert_eq!(line.starts_with("Resolved"), is_open, "seed {seed}: {told}");
                is_open = !is_open;
            }
            assert_eq!(is_open, present.contains(item), "seed {seed}: {told}");
        }
    }
}

mod slow {
    use super::*;

    /// From the user's side: beginnings and ends alternate, and the last word is true.
    #[tokio::test(start_paused = true)]
    async fn the_receiver_learns_the_truth_through_elections_and_outages() {
        check_elections_and_outages(30).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_node_is_two_messages_whenever_the_leader_changes() {
        check_lost_node(1).await;
    }
}
