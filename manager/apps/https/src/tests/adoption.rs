//! Incomplete chains, and the move from a Traefik that orders its own certificates.

use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use skep_proto::{
    skep::ImportCertificateRequest,
    swarmkit::{ContainerSpec, EndpointSpec, PortConfig, Service},
};

use super::{
    ca::set_validity,
    world::{START, World, pass, spec},
};
use crate::{
    adoption::names_without_certificate,
    requests,
    schedule::{DAY, MINUTE},
    sites::container,
};

/// A certificate with its key, and the certificate of its issuer. Each issuer has a new key.
fn issued(name: &str, issuer: &str) -> [String; 2] {
    let (mut ca, ca_key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    ca.distinguished_name.push(DnType::CommonName, issuer);
    let (mut leaf, key) =
        (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
    set_validity(&mut leaf, START..START + 90 * DAY);
    let signed = leaf.signed_by(&key, &Issuer::from_params(&ca, &ca_key)).unwrap();
    [signed.pem() + &key.serialize_pem(), ca.self_signed(&ca_key).unwrap().pem()]
}

/// The number of imported names and the warnings, or the error.
async fn import(world: &World, pem: String, is_adopted: bool) -> String {
    let request = ImportCertificateRequest { pem, is_adopted, dry_run: false };
    match world.request(|tx| requests::import(tx, &request)).await {
        Ok(change) => format!("{}: {}", change.names.len(), change.warnings.join("\n")),
        Err(error) => format!("refused: {error}"),
    }
}

/// Makes the proxy a Traefik with these options and one port. A word with `--` is an argument.
async fn set_traefik(world: &World, options: &str, port: u32, is_proxy: bool) {
    let (args, env) =
        options.split(' ').map(String::from).partition(|word: &String| word.starts_with("--"));
    let change = |service: &mut Service| {
        let current = container(service.spec.as_ref().unwrap().task.as_deref()).unwrap().clone();
        let mounts = if is_proxy { current.mounts } else { Vec::new() };
        let image = "registry.test:5000/traefik:v3@sha256:0".into();
        let traefik = ContainerSpec { image, args, env, mounts, ..Default::default() };
        let port = PortConfig { published_port: port, target_port: port, ..Default::default() };
        service.spec.insert(spec("edge", &[], traefik)).endpoint =
            Some(EndpointSpec { ports: vec![port], ..Default::default() });
    };
    world.store.update(|tx| tx.modify::<Service>(&"proxy".parse().unwrap(), change)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_chain_replaces_no_certificate_that_works() {
    let whole = |name, issuer| issued(name, issuer).concat();
    let bare = |name, issuer| issued(name, issuer)[0].clone();
    let stale = bare("x.a.org", "ca") + &issued("x.a.org", "ca")[1];
    let is_refused =
        "refused: the chain of x.a.org lacks its issuer, CN=ca, so it does not replace";
    for (old, new, is_adopted, expected) in [
        (whole("x.a.org", "ca"), bare("x.a.org", "ca"), false, is_refused),
        (whole("x.a.org", "ca"), stale, false, is_refused),
        (whole("*.a.org", "ca"), bare("x.a.org", "ca"), false, is_refused),
        (bare("x.a.org", "root"), bare("x.a.org", "ca"), false, is_refused),
        (whole("x.a.org", "ca"), bare("x.a.org", "ca"), true, "0: skipped: the chain of"),
        (bare("x.a.org", "ca"), bare("x.a.org", "ca"), false, "1: the chain of"),
        (whole("y.a.org", "ca"), bare("x.a.org", "ca"), false, "1: the chain of"),
        (bare("x.a.org", "ca"), whole("x.a.org", "ca"), false, "1: this replaces"),
    ] {
        let world = World::new().await;
        import(&world, old, false).await;
        let outcome = import(&world, new, is_adopted).await;
        assert!(outcome.starts_with(expected), "{expected}: {outcome}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_import_and_the_list_say_what_would_stop_a_renewal() {
    let resolver = |challenge| format!("--certificatesresolvers.le.acme.{challenge}challenge");
    let variable = "TRAEFIK_CERTIFICATESRESOLVERS_LE_ACME_HTTPCHALLENGE_ENTRYPOINT=web";
    for (options, port, name, expected) in [
        (resolver("http"), 80, "a.org", "to use edge, mount /var/lib/skep/proxy at"),
        (variable.to_owned(), 80, "a.org", "the variable TRAEFIK_PROVIDERS_FILE_DIRECTORY="),
        ("--configfile=/a.yml".to_owned(), 80, "a.org", "/etc/traefik/skep in /a.yml"),
        (resolver("tls"), 443, "a.org", "port 80, which Traefik lacks"),
        (resolver("dns"), 80, "a.org", "Traefik orders through DNS"),
        (resolver("dns"), 80, "*.a.org", "skep certificate order '*.a.org'"),
    ] {
        let world = World::new().await;
        set_traefik(&world, &options, port, false).await;
        let outcome = import(&world, issued(name, "ca").concat(), true).await;
        assert!(outcome.starts_with("1: ") && outcome.contains(expected), "{outcome}");
        world.assert_says(name, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_adopted_name_is_requested_long_before_it_is_due() {
    let world = World::new().await;
    for name in ["a.org", "bad.org"] {
        assert_eq!(import(&world, issued(name, "ca").concat(), true).await, "1: ");
    }
    pass(5).await;
    world.assert_says("bad.org", "is valid, but port 80 is closed");
    assert_eq!(world.list()[0].problems, [""; 0]);
    world.outside.state.lock().is_repaired = true;
    pass(2 * MINUTE).await;
    assert_eq!(world.list()[1].problems, [""; 0]);
    assert!(world.outside.state.lock().orders.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_router_gets_a_certificate_through_its_entry_point_or_is_named() {
    let world = World::new().await;
    set_traefik(&world, "--entrypoints.safe.http.tls.certresolver=le", 80, true).await;
    let labels = [
        "traefik.http.routers.a.rule=Host(`a.org`)",
        "traefik.http.routers.b.rule=Host(`a.org`) || Host(`b.org`)",
        "traefik.http.routers.b.tls=true",
    ];
    world.deploy("web", &labels).await;
    pass(5).await;
    world.assert_says("a.org", "is valid");
    let view = world.store.view();
    assert_eq!(Vec::from_iter(names_without_certificate(&view, START).into_keys()), ["b.org"]);

    set_traefik(&world, "--providers.file.directory=/a TRAEFIK_PROVIDERS_SWARM=true", 80, true)
        .await;
    world.deploy("shop", &["skep.https=c.org"]).await;
    world.assert_says("c.org", "ignores its variables, such as TRAEFIK_PROVIDERS_SWARM;");
}
