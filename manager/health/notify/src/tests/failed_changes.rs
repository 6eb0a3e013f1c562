//! Messages about deployments and updates that have failed.

use skep_proto::skep::{NotificationFormat as Format, NotificationItem as Item, NotificationPart};

use super::{
    down, problem,
    world::{QUIET_RECEIVER, World},
};

fn with_evidence(item: Item) -> Item {
    Item { failed_task_id: "t1".into(), impact: "The site still works.".into(), ..item }
}

fn paused() -> Item {
    with_evidence(problem("service-update", &["web"]))
}

#[tokio::test(start_paused = true)]
async fn a_failure_has_its_impact_and_its_log_line_once_and_as_plain_text() {
    let world = World::new().await;
    world.outside().log_line = Some(format!("\u{1b}[31mno @db\u{1b}[0m\r{}", "x".repeat(1000)));
    let deployment = Item { happened_at: 1001, ..problem("deployment-failed", &["shop"]) };
    world.show(&[paused(), with_evidence(deployment)], 30).await;
    let log_line = format!("Last log line: no ＠db {}…", "x".repeat(193));
    assert_eq!(world.lines()[2..], ["The site still works.", &log_line]);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_gets_no_log_line_by_default() {
    let world = World::new().await;
    world.remove("chat").await;
    world.add(QUIET_RECEIVER, Format::Json).await;
    world.outside().log_line = Some("SMTP_PW=swordfish".into());

    world.show(&[paused()], 30).await;

    assert_eq!(world.lines().last().unwrap(), "The site still works.");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_answer_costs_only_the_log_line() {
    let world = World::new().await;
    world.show(&[paused()], 30).await;
    assert_eq!(world.lines(), ["Problem: service-update web", "The site still works."]);
}

#[tokio::test(start_paused = true)]
async fn an_update_that_is_rolled_back_within_the_delay_is_not_reported_as_paused() {
    let world = World::new().await;
    world.show(&[paused()], 19).await;
    world.show(&[], 600).await;
    assert_eq!(world.counts(), []);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_paused_update_reads_as_an_end_and_has_no_duration() {
    let world = World::new().await;
    world.show(&[Item { title: "the update is paused".into(), ..paused() }], 600).await;
    world.show(&[], 60).await;
    assert_eq!(
        world.field("title")[1],
        "Skep: Resolved: web: the update is no longer paused or blocked"
    );
}

#[tokio::test(start_paused = true)]
async fn the_duration_is_that_of_the_outage_and_not_of_an_earlier_problem() {
    let world = World::new().await;
    let name = problem("site-down", &["web"]);
    world.show(&[name, paused()], 3600).await;
    world.show(&[paused(), down("service-replicas", "web")], 180).await;
    world.show(&[], 120).await;
    assert_eq!(world.field("title")[2], "Skep: Resolved after 3 min: web was down");
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_a_check_lacks_for_a_while_is_not_repeated() {
    let world = World::new().await;
    let failure = [Item { happened_at: 1001, ..problem("deployment-failed", &["shop"]) }];
    world.show(&failure, 60).await;
    world.show(&[problem("node-down", &["a"])], 120).await;
    world.show(&[], 120).await;
    world.show(&failure, 120).await;
    assert_eq!(world.counts(), [(1, 0), (1, 0), (0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_second_failed_update_during_an_outage_does_not_resolve_the_first() {
    let world = World::new().await;
    for version in ["1", "2"] {
        let parts = vec![NotificationPart { object_id: "web".into(), name: version.into() }];
        world.show(&[Item { parts, ..paused() }, down("service-replicas", "web")], 600).await;
    }
    assert_eq!(world.counts(), [(2, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_sent_as_soon_as_its_evidence_is_there() {
    let world = World::new().await;
    let unchecked = Item { impact: "The site is not checked.".into(), ..paused() };
    world.outside().check.expected = vec![unchecked.clone()];
    world.show(&[unchecked], 40).await;
    world.outside().check.expected.clear();
    world.show(&[paused()], 9).await;
    assert_eq!(world.lines(), ["Problem: service-update web", "The site still works."]);
}
