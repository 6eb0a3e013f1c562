//! A finding that gets worse is news, and one that gets milder is not resolved.

use skep_diagnosis::Id;
use skep_proto::skep::{NotificationItem as Item, NotificationPart};

use super::{down, problem, warning, world::World};
use crate::endings::ending;

fn with_parts(item: Item, names: &[&str]) -> Item {
    let object_id = item.object_ids.first().cloned().unwrap_or_default();
    let part =
        |name: &&str| NotificationPart { object_id: object_id.clone(), name: (*name).into() };
    let what = format!("{} {}", item.kind, names.join(" "));
    Item { parts: names.iter().map(part).collect(), what, ..item }
}

fn names(names: &[&str]) -> Item {
    with_parts(problem("site-down", &["web"]), names)
}

fn missing(level: u32) -> Item {
    Item { level, ..warning("service-replicas", &["web"]) }
}

#[tokio::test(start_paused = true)]
async fn each_way_of_getting_worse_is_one_more_message() {
    let backups = |volumes| with_parts(problem("backup-failed", &["db"]), volumes);
    let certificate = |name| with_parts(problem("https", &["web"]), &[name]);
    let user = |name| with_parts(warning("user-credentials", &[]), &[name]);
    let disk = |level| Item { level, ..problem("node-disk", &["n1"]) };
    let update = |version| with_parts(problem("service-update", &["web"]), &[version]);
    let manager = || problem("manager-unreachable", &["n1"]);

    for (small, large) in [
        (vec![names(&["a"])], vec![names(&["a", "b"])]),
        (vec![names(&["a"])], vec![down("site-down", "web")]),
        (vec![names(&["a"])], vec![down("service-replicas", "web")]),
        (vec![down("site-down", "web")], vec![down("service-replicas", "web")]),
        (vec![missing(3)], vec![missing(7)]),
        (vec![missing(3)], vec![down("service-replicas", "web")]),
        (vec![backups(&["a"])], vec![backups(&["a", "b"])]),
        (vec![certificate("a")], vec![certificate("a"), certificate("b")]),
        (vec![user("ann")], vec![user("ann"), user("bob")]),
        (vec![disk(0)], vec![disk(1)]),
        (vec![update("1")], vec![update("2")]),
        (vec![manager()], vec![manager(), down("node-down", "n1")]),
    ] {
        let mut world = World::new().await;
        world.show(&small, 3600).await;
        world.show(&large, 310).await;
        assert_eq!(world.counts(), [(1, 0), (1, 0)], "{large:?}");

        // A new leader does not repeat the messages.
        world.elect();
        world.show(&large, 3600).await;
        assert_eq!(world.counts().len(), 2, "{large:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_outage_names_what_remains_and_the_next_outage_is_news() {
    let world = World::new().await;
    world.show(&[names(&["a"])], 3600).await;
    for _ in 0..2 {
        world.show(&[down("service-replicas", "web")], 300).await;
        // The nodes confirm the failing name again.
        world.show(&[], 35).await;
        world.show(&[names(&["a"])], 600).await;
    }
    let outage = ["Skep: web is down", "Skep: Partly resolved after 5 min: web was down"];
    assert_eq!(world.field("title")[1..], [outage, outage].concat());
    assert!(world.field("text")[2].ends_with("\nStill open: site-down a"));
}

#[tokio::test(start_paused = true)]
async fn a_part_that_works_again_is_named_and_is_news_when_it_fails_again() {
    let world = World::new().await;
    for failing in [&["a"][..], &["a", "b"], &["a"], &["a", "b"]] {
        world.show(&[names(failing)], 600).await;
    }
    world.show(&[], 600).await;
    assert_eq!(
        world.field("text"),
        [
            "Problem: site-down a",
            "Problem: site-down a b",
            "Resolved: b: requests no longer fail\nStill open: site-down a",
            "Problem: site-down a b",
            "Resolved after 40 min: web: requests no longer fail",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_milder_finding_is_not_among_the_ended_ones_in_json() {
    let world = World::new().await;
    world.show(&[missing(7)], 600).await;
    world.show(&[missing(3)], 600).await;
    let message = world.outside().messages[1].clone();
    assert_eq!(message["ended"].as_array().unwrap().len(), 0);
    assert_eq!(message["improved"][0]["remains"], "service-replicas web");
}

#[tokio::test(start_paused = true)]
async fn an_extent_that_flickers_is_not_sent_and_one_that_flaps_only_at_first() {
    let world = World::new().await;
    for _ in 0..20 {
        world.show(&[names(&["a"])], 60).await;
        world.show(&[names(&["a", "b"])], 15).await;
    }
    assert_eq!(world.counts().len(), 1);
    for _ in 0..50 {
        world.show(&[names(&["a"])], 60).await;
        world.show(&[names(&["a", "c"])], 60).await;
    }
    assert_eq!(world.counts().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_failing_name_does_not_hide_a_paused_update() {
    let world = World::new().await;
    world.show(&[names(&["a"])], 600).await;
    world.show(&[names(&["a"]), problem("service-update", &["web"])], 30).await;
    assert_eq!(world.counts(), [(1, 0), (1, 0)]);
}

#[test]
fn each_ending_reads_as_an_end() {
    for kind in Id::KNOWN.iter().chain(&["image-cleanup"]) {
        let text = ending(Id::from(*kind));
        assert!(
            ["no longer", "again", "back", "ended"].iter().any(|end| text.contains(end)),
            "{text}"
        );
    }
}
