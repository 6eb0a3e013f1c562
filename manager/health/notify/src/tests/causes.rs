//! One cause gives one message, and no outage is hidden by another finding.

use skep_proto::skep::NotificationItem as Item;

use super::{
    down, problem, warning,
    world::{World, pass},
};

#[tokio::test(start_paused = true)]
async fn a_lost_machine_is_one_message_and_a_later_outage_another() {
    let world = World::new().await;
    let mut found = vec![problem("manager-unreachable", &["n3"]), warning("quorum-margin", &[])];
    world.show(&found, 30).await;
    found.extend([down("node-down", "n3"), warning("service-replicas", &["web"])]);
    world.outside().check.expected = vec![problem("service-replicas", &["db"])];
    world.show(&found, 15).await;
    world.outside().check.expected.clear();
    found.push(down("service-replicas", "db"));
    world.show(&found, 60).await;
    found.extend([
        down("site-down", "db"),
        warning("sticky-slots", &["db"]),
        warning("service-replicas", &["api"]),
        problem("overlay-traffic", &["n1", "n3"]),
    ]);
    world.show(&found, 900).await;
    assert_eq!(world.field("title"), ["Skep: db and n3 are down"]);
    assert_eq!(
        world.field("text")[0],
        "Problem: node-down n3\nProblem: service-replicas db\nWarning: quorum-margin \n\
         Also affected: web. See 'skep doctor'."
    );

    found.push(down("site-down", "web"));
    world.show(&found, 30).await;
    assert_eq!(world.field("title")[1..], ["Skep: web is down"]);
    world.show(&[], 900).await;
    let last = &world.field("text")[2..];
    assert_eq!(last.len(), 1);
    assert!(
        last[0].starts_with("Resolved after 17 min: n3 was down; also resolved: db"),
        "{last:?}"
    );
    assert_eq!(last[0].lines().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_crash_loop_is_one_message() {
    let world = World::new().await;
    let mut found = vec![down("service-replicas", "db"), problem("service-failures", &["db"])];
    for round in 0..60 {
        if round == 10 {
            found.extend([problem("service-update", &["db"]), down("site-down", "db")]);
        }
        world.show(&found, 10).await;
        world.show(&found[1..], 5).await;
    }
    assert_eq!(world.field("title"), ["Skep: db is down"]);
    assert_eq!(world.field("text"), ["Problem: service-replicas db\n  Also: service-failures db"]);
}

#[tokio::test(start_paused = true)]
async fn each_long_outage_is_reported_beside_old_problems() {
    let world = World::new().await;
    let old = [problem("service-update", &["db"]), problem("service-failures", &["db"])];
    let outage: Vec<Item> = old.iter().cloned().chain([down("site-down", "db")]).collect();
    world.show(&old, 600).await;
    for count in 1..=6 {
        world.show(&outage, 55).await;
        let titles = world.field("title");
        assert_eq!(titles.iter().filter(|title| *title == "Skep: db is down").count(), count);
        world.show(&outage, 100).await;
        world.show(&old, 100).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_message_says_when_it_was_true() {
    let world = World::new().await;
    world.outside().is_down = true;
    world.show(&[down("service-replicas", "db")], 600).await;
    world.show(&[], 600).await;
    world.outside().is_down = false;
    pass(120).await;
    let (titles, texts) = (world.field("title"), world.field("text"));
    assert!(titles[0].ends_with(" min ago: db was down"), "{titles:?}");
    assert!(texts[0].starts_with("Delayed: this was the state 2"), "{texts:?}");
    assert!(texts[1].ends_with("\nResolved after 10 min: db was down"), "{texts:?}");
}
