use std::time::Duration;

use skep_proto::{
    skep::SiteCertificate,
    swarmkit::{Node, NodeStatus, node_status::State},
};
use skep_work::{Activity, failures};

use super::{
    ca::ADDRESS,
    world::{START, World, pass},
};
use crate::{
    authority::Step,
    requests,
    schedule::{DAY, HOUR, MINUTE},
};

#[tokio::test(start_paused = true)]
async fn a_change_of_leader_at_any_time_gives_one_certificate_on_all_proxies() {
    for millis in (0..7_000).step_by(100) {
        let mut world = World::new().await;
        world.start_task("proxy", "slow", 2).await;
        world.deploy("web", &["skep.https=a.org"]).await;
        world.start_task("web", "inner", 3).await;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        world.change_leader();
        pass(15).await;
        assert_eq!(world.served_chains().await.len(), 1, "at {millis} ms");
        let state = world.outside.state.lock();
        // An order whose URL was lost stays pending, which costs nothing.
        let used =
            state.orders.iter().filter(|order| !matches!(order.step, Ok(Step::Challenge { .. })));
        assert_eq!(used.count(), 1, "at {millis} ms");
        assert_eq!(Vec::from_iter(state.daemons.keys()), ["edge", "slow"]);
        assert_eq!(state.daemons["edge"].1, state.daemons["slow"].1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_never_validates_keeps_the_limits_for_a_month_and_delays_no_other() {
    let mut world = World::new().await;
    world.deploy("web", &["skep.https=bad.org,good.org"]).await;
    pass(3).await;
    for _ in 0..30 * 24 {
        let good = world.list().remove(1);
        assert!(["valid", "renewing"].contains(&good.status().word()), "{good:?}");
        pass(HOUR).await;
        world.change_leader();
    }
    let orders = world.orders("bad.org");
    assert_eq!((orders.len(), world.orders("good.org").len()), (33, 7));
    assert!(orders.windows(4).all(|four| four[3] - four[0] > HOUR), "{orders:?}");
    world.assert_says("bad.org", "port 80 is closed; the CA says: no answer; the next order is at");

    world.outside.state.lock().is_repaired = true;
    pass(10 * MINUTE + 5).await;
    world.assert_says("bad.org", "is valid");
}

#[tokio::test(start_paused = true)]
async fn neither_renew_nor_a_new_service_exceeds_the_hourly_limit() {
    let world = World::new().await;
    for _ in 0..20 {
        world.deploy("web", &["skep.https=bad.org"]).await;
        let renewed = world.request(|tx| requests::renew(tx, "bad.org")).await;
        assert_eq!(renewed.is_ok(), world.orders("bad.org").len() < 4);
        pass(10).await;
        world.remove("web").await;
        pass(10).await;
    }
    assert_eq!(world.orders("bad.org").len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_is_shown_and_obeyed_by_the_next_leader() {
    let mut world = World::new().await;
    world.outside.state.lock().limited_until = START + 3 * HOUR;
    world.deploy("web", &["skep.https=a.org"]).await;
    pass(HOUR).await;
    world.assert_says("a.org", "too many orders; the next order is at 2026-01-01T03:00:0");
    assert!(world.request(|tx| requests::renew(tx, "a.org")).await.is_err());
    world.change_leader();
    pass(2 * HOUR + 10).await;
    world.assert_says("a.org", "is valid");
    assert_eq!(world.outside.state.lock().refusals, 1);
}

#[tokio::test(start_paused = true)]
async fn a_check_that_fails_behind_nat_only_delays_the_order() {
    let world = World::new().await;
    world.outside.state.lock().is_behind_nat = true;
    world.deploy("web", &["skep.https=a.org"]).await;
    pass(50).await;
    world.assert_says("a.org", "is pending: port 80 is closed");
    pass(20).await;
    assert_eq!(world.list()[0].sentence(), "the certificate of a.org is valid");
}

#[tokio::test(start_paused = true)]
async fn the_renewal_is_in_the_window_of_the_ca() {
    assert!(renews_as_replacement(World::new().await).await);
}

#[tokio::test(start_paused = true)]
async fn a_ca_that_fails_to_find_the_old_certificate_does_not_delay_the_renewal() {
    let world = World::new().await;
    world.outside.state.lock().fails_replacements = true;
    assert!(!renews_as_replacement(world).await);
}

/// Checks that the renewal is in the CA's window.
async fn renews_as_replacement(world: World) -> bool {
    world.deploy("web", &["skep.https=a.org"]).await;
    pass(10).await;
    let chain = world.served_chains().await.remove(0);
    world.outside.state.lock().windows.insert(chain, START + 8 * HOUR..START + 9 * HOUR);
    pass(10 * HOUR).await;
    assert!((8 * HOUR..9 * HOUR + 5).contains(&world.orders("a.org")[1]));
    world.outside.state.lock().orders[1].is_replacement
}

#[tokio::test(start_paused = true)]
async fn a_certificate_outlasts_its_service_until_it_expires() {
    let world = World::new().await;
    for _ in 0..2 {
        world.deploy("web", &["skep.https=a.org"]).await;
        pass(10).await;
        world.remove("web").await;
        pass(10).await;
        world.assert_says("a.org", "is unused");
    }
    pass(9 * DAY).await;
    assert_eq!((world.orders("a.org").len(), world.served_chains().await.len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_is_recorded_until_the_first_success_and_causes_no_second_order() {
    failures::record_in_thread();
    let mut world = World::new().await;
    world.deploy("web", &["skep.https=a.org"]).await;
    world.refuse_writes(true);
    pass(10 * MINUTE).await;
    let failing = failures::current().remove(0);
    assert_eq!((failing.activity, &*failing.subject), (Activity::HttpsCertificates, "a.org"));
    world.refuse_writes(false);
    pass(MINUTE + 1).await;
    assert_eq!(failures::current(), []);
    pass(MINUTE).await;
    assert_eq!((world.orders("a.org").len(), world.served_chains().await.len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_busy_ca_is_a_failure_only_after_an_hour() {
    let world = World::new().await;
    world.outside.state.lock().busy_until = START + 30 * MINUTE;
    world.deploy("web", &["skep.https=a.org"]).await;
    pass(20 * MINUTE).await;
    world.assert_says("a.org", "is pending: the CA is busy: later");
    pass(12 * MINUTE).await;
    world.assert_says("a.org", "is valid");

    world.outside.state.lock().busy_until = START + DAY;
    world.request(|tx| requests::renew(tx, "a.org")).await.unwrap();
    pass(50 * MINUTE).await;
    assert_eq!(world.list()[0].sentence(), "the certificate of a.org is renewing");
    pass(20 * MINUTE).await;
    world.assert_says("a.org", "the CA is busy");
}

#[tokio::test(start_paused = true)]
async fn a_machine_of_the_name_that_is_down_is_named() {
    let world = World::new().await;
    let status =
        NodeStatus { state: State::Down.into(), addr: ADDRESS.to_string(), ..Default::default() };
    let node = Node { id: "dead".into(), status: Some(status), ..Default::default() };
    world.store.update(|tx| tx.create(node)).await.unwrap();
    world.deploy("web", &["skep.https=bad.org"]).await;
    pass(10).await;
    world.assert_says("bad.org", "which is down; start it, or remove that address");
    assert!(!world.list()[0].sentence().contains("port 80"));
}

#[tokio::test(start_paused = true)]
async fn an_order_that_has_failed_at_a_date_in_the_future_is_retried_now() {
    let mut world = World::new().await;
    world.deploy("web", &["skep.https=bad.org"]).await;
    pass(10 * MINUTE).await;
    world.stop_loops();
    let failed = skep_records::get(&world.store.view(), &["bad.org"]).unwrap().unwrap();
    let record = SiteCertificate { retry_at: START + 365 * DAY, ..failed };
    world.store.update(|tx| skep_records::save(tx, &record)).await.unwrap();

    let before = world.orders("bad.org").len();
    world.change_leader();
    pass(MINUTE).await;
    assert_eq!(world.orders("bad.org").len(), before + 1);
}
