use rcgen::{CertificateParams, KeyPair};
use skep_proto::skep::{ImportCertificateRequest, RemoveCertificateRequest, SiteCertificate};
use skep_records::testing::{Flaw, store_unreadable};

use super::{
    ca::set_validity,
    world::{START, World, pass},
};
use crate::{
    pem, requests,
    schedule::{HOUR, MINUTE},
};

/// A certificate for three hours, and its key.
fn certificate(names: &str) -> [String; 2] {
    let mut params =
        CertificateParams::new(Vec::from_iter(names.split(' ').map(String::from))).unwrap();
    set_validity(&mut params, START..START + 3 * HOUR);
    let key = KeyPair::generate().unwrap();
    [params.self_signed(&key).unwrap().pem(), key.serialize_pem()]
}

async fn import(world: &World, names: &str, is_adopted: bool) {
    let request =
        ImportCertificateRequest { pem: certificate(names).concat(), is_adopted, dry_run: false };
    world.request(|tx| requests::import(tx, &request)).await.unwrap();
}

async fn remove(world: &World, name: &str, force: bool) -> bool {
    let request = RemoveCertificateRequest { name: name.into(), force, dry_run: false };
    world.request(|tx| requests::remove(tx, &request)).await.is_ok()
}

#[test]
fn pem_is_read_as_people_save_it() {
    let ([leaf, key], [issuer, other_key]) = (certificate("A.org"), certificate("ca.org"));
    let clean = pem::read(&format!("{leaf}{issuer}{key}"), 0).unwrap();
    assert_eq!(clean.names, ["a.org"]);
    for text in [
        format!("{key}{issuer}{leaf}{leaf}"),
        format!("{}{issuer}Bag {{{{ env }}}}\n\n{key}", leaf.trim()),
        format!("{leaf}{issuer}{key}").replace('\n', " \r\n  "),
    ] {
        assert_eq!(pem::read(&text, 0).unwrap(), clean);
    }
    for (text, cause) in [
        (leaf.clone(), "no private key"),
        (format!("{leaf}{other_key}"), "belongs to the key"),
        (format!("{leaf}{key}{other_key}"), "several keys"),
        (format!("{key}{leaf}{}", &issuer[..100]), "cut short"),
        (certificate("192.0.2.1").concat(), "host names"),
    ] {
        assert!(pem::read(&text, 0).unwrap_err().to_string().contains(cause), "{cause}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_covers_the_names_one_level_below_it() {
    let world = World::new().await;
    import(&world, "*.a.org", false).await;
    world.deploy("web", &["skep.https=x.a.org,y.x.a.org"]).await;
    pass(HOUR).await;
    assert_eq!([world.orders("x.a.org").len(), world.orders("y.x.a.org").len()], [0, 1]);
    assert!(!remove(&world, "*.a.org", false).await && remove(&world, "*.a.org", true).await);
    pass(5).await;
    world.assert_says("x.a.org", "is valid");
}

#[tokio::test(start_paused = true)]
async fn an_expiring_wildcard_is_reported_early_and_blocks_no_order() {
    let world = World::new().await;
    import(&world, "*.a.org", false).await;
    world.deploy("web", &["skep.https=x.a.org,bad.a.org"]).await;
    pass(2 * HOUR + 2 * MINUTE).await;
    assert_eq!(world.orders("x.a.org")[0] / MINUTE, 120);
    world.assert_says("x.a.org", "is valid");
    world
        .assert_says("bad.a.org", "is expiring: its validity ends at 2026-01-01T03:00:00Z; import");
    world.assert_says("bad.a.org", "its own order has failed: the CA says: no answer");
    pass(HOUR).await;
    world.deploy("new", &["skep.https=y.a.org"]).await;
    pass(10).await;
    world.assert_says("y.a.org", "is valid");
}

#[tokio::test(start_paused = true)]
async fn an_adopted_certificate_is_renewed_when_due_and_not_served_after_its_expiry() {
    let world = World::new().await;
    import(&world, "a.org bad.org", true).await;
    let adopted = world.served_chains().await;
    pass(2 * HOUR).await;
    assert_eq!((adopted.len(), world.orders("a.org")[0] / MINUTE), (1, 90));
    world.assert_says("bad.org", "is expiring");
    pass(HOUR + MINUTE).await;
    let served = world.served_chains().await;
    assert!(served.len() == 1 && served != adopted);
}

#[tokio::test(start_paused = true)]
async fn an_open_order_does_not_replace_an_upload() {
    let world = World::new().await;
    world.deploy("web", &["skep.https=a.org"]).await;
    pass(1).await;
    import(&world, "a.org", false).await;
    pass(MINUTE).await;
    assert_eq!((world.orders("a.org").len(), world.list()[0].source().word()), (1, "uploaded"));
}

#[tokio::test(start_paused = true)]
async fn proxies_keep_a_certificate_whose_record_cannot_be_read() {
    for flaw in Flaw::ALL {
        let world = World::new().await;
        world.deploy("web", &["skep.https=a.org"]).await;
        pass(10).await;
        let record = SiteCertificate { name: "a.org".into(), ..Default::default() };
        world.store.update(|tx| store_unreadable(tx, &record, flaw)).await.unwrap();
        pass(MINUTE).await;
        assert_eq!((world.served_chains().await.len(), world.orders("a.org").len()), (1, 1));
        world.assert_says("a.org", "skep.certificate/a.org/");
        assert_eq!(remove(&world, "a.org", true).await, flaw == Flaw::Damaged);
    }
}

#[tokio::test(start_paused = true)]
async fn an_adopted_certificate_that_is_due_is_renewed_at_once() {
    let world = World::new().await;
    pass(3 * HOUR - 2 * MINUTE).await;
    import(&world, "a.org", true).await;
    pass(MINUTE).await;
    world.assert_says("a.org", "is valid");
}
