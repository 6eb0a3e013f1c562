//! Orders with DNS-01. The names that begin with `bad` fail with HTTP-01.

use std::time::Duration;

use skep_proto::skep::{AddDnsZoneRequest, DnsChallenge, DnsZone, RemoveCertificateRequest};
use skep_work::failures;
use tokio::time::{Instant, sleep};

use super::world::{World, pass};
use crate::{
    authority::Step,
    dns::Referral,
    error::Result,
    requests,
    schedule::{DAY, HOUR, MINUTE},
};

const WILDCARD: &str = "*.a.org";

impl World {
    pub async fn add_zone(&self, name: &str) -> Result<()> {
        let zone = DnsZone { name: name.into(), secret: "hunter2".into(), ..Default::default() };
        let request = AddDnsZoneRequest { zone: Some(zone), ..Default::default() };
        self.https().add_zone(request).await.map(drop)
    }

    /// The secondary is behind by so many seconds.
    async fn with_zone(lag: u64) -> World {
        let world = World::new().await;
        world.outside.state.lock().zones.lag = Duration::from_secs(lag);
        world.add_zone("a.org").await.unwrap();
        world
    }

    fn refer(&self, name: &str, referral: Referral) {
        self.outside.state.lock().zones.referrals.insert(name.into(), referral);
    }

    /// The numbers of TXT records and of stored challenges.
    pub fn leftovers(&self) -> [usize; 2] {
        let stored = skep_records::list::<DnsChallenge>(&self.store.view(), &[]).count();
        [self.outside.state.lock().zones.records.len(), stored]
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_leader_at_any_time_gives_one_wildcard_and_leaves_no_record() {
    for millis in (0..9_000).step_by(100).chain((25_000..29_000).step_by(200)) {
        let mut world = World::with_zone(1).await;
        let foreign = ("_acme-challenge.a.org".to_owned(), "of another client".to_owned());
        world.outside.state.lock().zones.records.insert(foreign.clone(), Instant::now());
        world.https().order_wildcard(WILDCARD).await.unwrap();
        for count in [1, 2] {
            if count == 2 {
                world.request(|tx| requests::renew(tx, WILDCARD)).await.unwrap();
            }
            sleep(Duration::from_millis(millis)).await;
            world.change_leader();
            pass(MINUTE).await;
            assert_eq!(world.list()[0].sentence(), "the certificate of *.a.org is valid");
            assert_eq!(world.leftovers(), [1, 0], "at {millis} ms");
            let state = world.outside.state.lock();
            assert!(state.zones.records.contains_key(&foreign));
            let used = state
                .orders
                .iter()
                .filter(|order| !matches!(order.step, Ok(Step::Challenge { .. })));
            assert_eq!(used.count(), count, "at {millis} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_order_that_is_abandoned_at_any_time_leaves_no_record() {
    for millis in (0..3_000).step_by(50) {
        let mut world = World::with_zone(1).await;
        world.https().order_wildcard(WILDCARD).await.unwrap();
        sleep(Duration::from_millis(millis)).await;
        let request = RemoveCertificateRequest { name: WILDCARD.into(), ..Default::default() };
        world.request(|tx| requests::remove(tx, &request)).await.unwrap();
        pass(2).await;
        world.change_leader();
        pass(MINUTE).await;
        assert_eq!((world.leftovers(), world.list().len()), ([0, 0], 0), "at {millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_is_renewed_and_replaces_the_certificates_below_it_when_they_are_due() {
    let world = World::with_zone(1).await;
    world.deploy("old", &["skep.https=old.a.org"]).await;
    pass(DAY).await;
    world.https().order_wildcard(WILDCARD).await.unwrap();
    world.deploy("new", &["skep.https=new.a.org"]).await;
    pass(MINUTE).await;
    assert!(world.https().order_wildcard(WILDCARD).await.unwrap().names.is_empty());
    assert_eq!(world.served_chains().await.len(), 2);
    pass(10 * DAY).await;
    assert_eq!(
        [WILDCARD, "old.a.org", "new.a.org"].map(|name| world.orders(name).len()),
        [3, 1, 0]
    );
    assert_eq!(world.served_chains().await.len(), 1);
    for summary in world.list() {
        assert_eq!((summary.status().word(), summary.source().word()), ("valid", "ordered"));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_zone_and_a_request_give_a_wildcard() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=x.b.org"]).await;
    pass(10).await;
    assert_eq!(world.outside.state.lock().zones.lookups, 0);
    world.add_zone("a.org").await.unwrap();
    let error = world.https().order_wildcard("*.b.org").await.unwrap_err().to_string();
    assert!(error.contains("_acme-challenge.b.org, which is in none"), "{error}");
    let rule = "traefik.http.routers.r.rule=Host(`*.a.org`)";
    let resolver = "traefik.http.routers.r.tls.certresolver=le";
    world.deploy("label", &["skep.https=*.a.org"]).await;
    world
        .deploy("router", &[rule, resolver, "traefik.http.routers.r.tls.domains[0].main=*.a.org"])
        .await;
    pass(MINUTE).await;
    assert_eq!(world.outside.state.lock().orders.len(), 1);
    assert!(world.https().list_zones().zones[0].secret.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_challenge_is_where_the_cnames_lead() {
    let world = World::with_zone(1).await;
    let alias = |target: &str| Referral::Alias(target.into());
    world.refer("_acme-challenge.bad.net", alias("hop.b.net"));
    world.refer("hop.b.net", alias("net.a.org"));
    world.refer("*.bad-wild.a.org", alias("balancer.b.net"));
    // These are ordered with HTTP-01.
    world.refer("_acme-challenge.away.a.org", alias("x.b.net"));
    world.refer("_acme-challenge.sub.a.org", Referral::Delegation);
    world.refer("_acme-challenge.loop.a.org", alias("_acme-challenge.loop.a.org"));
    let names = "bad.a.org,bad.net,bad-wild.a.org,away.a.org,sub.a.org,loop.a.org,xa.org";
    world.deploy("web", &[&format!("skep.https={names}")]).await;
    pass(15).await;
    names.split(',').for_each(|name| world.assert_says(name, "is valid"));
    assert_eq!(world.leftovers(), [0, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_server_is_awaited_and_named_and_a_dead_one_is_skipped() {
    let world = World::with_zone(300).await;
    world.outside.state.lock().zones.has_dead_server = true;
    world.https().order_wildcard(WILDCARD).await.unwrap();
    pass(MINUTE).await;
    world.assert_says(WILDCARD, "is pending: the name server ns2 does not have the TXT record");
    pass(5 * MINUTE).await;
    assert_eq!(world.list()[0].sentence(), "the certificate of *.a.org is valid");
    assert_eq!(world.orders(WILDCARD).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_order_names_the_server_that_is_behind_and_leaves_no_record() {
    let world = World::with_zone(3600).await;
    world.https().order_wildcard(WILDCARD).await.unwrap();
    pass(10 * MINUTE + 30).await;
    world.assert_says(WILDCARD, "the CA says: no answer; the name server ns2");
    assert_eq!(world.leftovers(), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_revoked_key_is_reported_and_a_new_one_ends_the_backoff() {
    failures::record_in_thread();
    let world = World::with_zone(1).await;
    world.outside.state.lock().zones.refuses_writes = true;
    assert!(world.add_zone("b.org").await.is_err());
    assert_eq!(world.https().list_zones().zones.len(), 1);
    world.https().order_wildcard(WILDCARD).await.unwrap();
    world.deploy("web", &["skep.https=x.a.org"]).await;
    pass(3 * HOUR).await;
    world.assert_says(WILDCARD, "has no certificate: the key is refused");
    assert!(failures::current().iter().any(|failing| &*failing.subject == "_acme-challenge.a.org"));
    world.outside.state.lock().zones.refuses_writes = false;
    world.add_zone("a.org").await.unwrap();
    pass(20).await;
    world.assert_says(WILDCARD, "is valid");
    pass(HOUR).await;
    assert_eq!((world.leftovers(), failures::current().len()), ([0, 0], 0));
}

#[tokio::test(start_paused = true)]
async fn a_zone_is_removed_with_its_records() {
    let world = World::with_zone(300).await;
    world.https().order_wildcard(WILDCARD).await.unwrap();
    pass(10).await;
    assert_eq!(world.leftovers(), [1, 1]);
    let warnings = world.https().remove_zone("a.org").await.unwrap().warnings;
    assert!(warnings[0].starts_with("*.a.org is renewed only while"), "{warnings:?}");
    pass(15 * MINUTE).await;
    assert_eq!(world.leftovers(), [0, 0]);
    world.assert_says(WILDCARD, "add its zone with 'skep certificate dns add'");
}
