//! Explanations, rights, a restore, and a Traefik that is there already.

use std::time::Instant;

use super::lab::{Lab, TRAEFIK};
use crate::docker::machines::machine::{IMAGE, Machine};

#[tokio::test(flavor = "multi_thread")]
async fn what_is_missing_is_explained_and_a_restore_orders_nothing() {
    let Some(lab) = Lab::start(1).await else { return };
    let machine = &lab.machines[0];
    machine.init();
    let printed = lab.serve("--name web --https shop.example.org");
    assert!(printed.contains("the swarm has no proxy; run 'skep proxy enable"), "{printed}");
    for (option, advice) in [
        ("--ca-file ca.pem", "--ca-file"),
        ("--eab-id test --eab-key-file binding.key", "--eab-id"),
    ] {
        machine.refuses(
            &format!("skep proxy enable {}", lab.account().replace(option, "")),
            1,
            advice,
        );
    }
    lab.enable();
    machine.sh_until("skep service explain web", "add it to the network skep-proxy");
    let certificate = lab.wait_for(machine, "shop.example.org", 503);
    machine.sh("skep service update --network-add skep-proxy --drain-delay 0 web");
    machine.sh_until("skep service explain web", "cannot connect to port 80 of the service");
    machine.sh_until("skep doctor || true", "get the status 502");
    machine.sh("skep service update --detach --https shop.example.org:8080 web");
    lab.wait_for(machine, "shop.example.org", 200);
    machine.sh("skep backup create swarm.backup");

    check_rights(machine);
    check_dns_problems(machine);

    let orders = lab.orders();
    machine.sh("skep swarm leave --force && rm -f skep/proxy/skep.yaml");
    machine.sh(&format!(
        "skep backup restore --advertise-addr {} swarm.backup",
        machine.host().addr()
    ));
    machine.sh_until("ls skep/proxy", "skep.yaml");
    assert_eq!(lab.wait_for(machine, "shop.example.org", 200), certificate);
    assert_eq!(lab.orders(), orders);

    // As in the manual, with the proxy running.
    let proxy = machine.sh("docker ps --quiet --filter name=skep-proxy");
    machine.sh("skep backup create second.backup");
    machine.stop_skepd();
    machine.sh("mv skep skep.old");
    machine.start_skepd(&[]);
    machine.sh(&format!(
        "skep backup restore --advertise-addr {} second.backup",
        machine.host().addr()
    ));
    machine.sh_until("skep certificate ls", "restart it with 'skep service update --force'");
    machine.sh("skep service scale --detach web=0");
    lab.wait_for(machine, "shop.example.org", 503);
    assert_eq!(machine.sh("docker ps --quiet --filter name=skep-proxy"), proxy);

    machine.sh(&format!("skep proxy config | grep {TRAEFIK} && skep service update -d --env-add A=1 skep-proxy_traefik"));
    machine.refuses("skep proxy enable", 1, "would discard");
    machine.sh("skep proxy disable");
    machine.refuses("skep doctor", 4, "but the swarm has no proxy");
}

fn check_rights(machine: &Machine) {
    machine.sh("skep user create ci && skep user grant ci deployer --stack blog && skep user token ci > token");
    let ci = format!("SKEP_HOST={} SKEP_TOKEN=$(cat token) skep", machine.host().addr());
    let create = format!(
        "{ci} service create --detach --no-resolve-image --name blog_web --replicas 0 \
         --label com.docker.stack.namespace=blog --https SHOP.example.org {IMAGE}"
    );
    machine.refuses(&create, 1, "skep stack allow blog host=shop.example.org");
    machine.sh("skep stack allow blog 'host=*.example.org'");
    machine.refuses(&create, 1, "belongs to another service");
    let router = "-l 'traefik.http.routers.blog.rule=Host(`shop.example.org`)'";
    machine.refuses(
        &create.replace("--https SHOP.example.org", router),
        1,
        "another stack has the host name",
    );
    machine.sh(&create.replace("SHOP", "blog"));
    assert_eq!(machine.sh(&format!("{ci} certificate ls --quiet")), "blog.example.org");
    machine.refuses(&format!("{ci} certificate rm blog.example.org"), 1, "lacks the permission");
    machine.refuses("skep certificate rm shop.example.org", 1, "service web uses it");
}

fn check_dns_problems(machine: &Machine) {
    let dns = |action: &str, addr: &str| {
        machine.sh(&format!(
            r#"curl -s --noproxy '*' 127.0.0.1:8055/{action} \
            -d '{{"host":"new.example.org","addresses":["{addr}"]}}'"#
        ))
    };
    // The bridge of the machines has no server.
    let [a, b, c, _] = machine.host().addr().octets();
    dns("add-a", &format!("{a}.{b}.{c}.1"));
    machine
        .sh("skep service update --detach --https shop.example.org:8080,new.example.org:8080 web");
    machine.sh_until("skep service explain web", ".1, where port 80 is closed");
    machine.refuses("skep certificate renew new.example.org", 1, "the CA says:");
    machine.refuses("skep doctor", 4, "new.example.org has no certificate");
    dns("clear-a", "");
    machine.sh("skep certificate renew new.example.org");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_traefik_keeps_its_certificates_labels_and_middlewares() {
    let Some(lab) = Lab::start(1).await else { return };
    let (machine, addr) = (&lab.machines[0], lab.machines[0].host().addr());
    machine.init();
    machine.sh("skep network create front && mkdir old && cp ca.pem old/");
    lab.serve(
        "--detach --name web --network front \
         -l 'traefik.http.routers.web.rule=Host(`shop.example.org`)' \
         -l traefik.http.routers.web.tls.certresolver=le \
         -l traefik.http.routers.web.middlewares=auth \
         -l traefik.http.middlewares.auth.basicauth.users=a:b \
         -l traefik.http.services.web.loadbalancer.server.port=8080",
    );
    let options = "--global.checknewversion=false --providers.swarm.refreshseconds=1 \
         --entrypoints.plain.address=:80 --entrypoints.tls.address=:443 \
         --entrypoints.plain.http.redirections.entrypoint.to=tls";
    machine.sh(&format!("ln skep/proxy/traefik old/; le=--certificatesresolvers.le.acme
         skep service create -d --no-resolve-image --name traefik --network front --mode global \
         -p mode=host,target=80,published=80 -p mode=host,target=443,published=443 \
         --mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock \
         --mount type=bind,src=/var/lib/old,dst=/old --entrypoint /old/traefik \
         -e LEGO_CA_CERTIFICATES=/old/ca.pem {TRAEFIK} {options} \
         $le.caserver=https://{addr}:14000/dir $le.storage=/old/acme.json $le.profile=long \
         $le.keytype=RSA2048 $le.tlschallenge $le.eab.kid=test $le.eab.hmacencoded=$(< binding.key)"));
    let old = lab.wait_for(machine, "shop.example.org", 401);
    machine.refuses(
        &format!("skep proxy enable {}", lab.account()),
        1,
        "service traefik publishes",
    );

    machine.sh_until("skep certificate import old/acme.json", "Imported shop.example.org");
    let orders = lab.orders();
    machine.sh(&format!("skep certificate account {}", lab.account()));
    machine.sh(&format!(
        "skep service update --mount-add type=bind,src=/var/lib/skep/proxy,dst=/skep,ro \
         --args='{options} --providers.file.directory=/skep' traefik"
    ));
    assert_eq!((lab.wait_for(machine, "shop.example.org", 401), lab.orders()), (old, orders));

    machine.sh("skep service update -d --label-add \
         'traefik.http.routers.web.rule=Host(`shop.example.org`) || Host(`new.example.org`)' web");
    lab.wait_for(machine, "new.example.org", 401);
    machine.sh("skep certificate renew shop.example.org && skep service rm traefik");
    machine.sh_until("test -e skep/proxy/skep.yaml || echo no keys", "no keys");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: cargo test --workspace --test processes a_thousand_names -- --ignored --nocapture"]
async fn a_thousand_names_are_issued_and_served() {
    let Some(lab) = Lab::start(1).await else { return };
    let machine = &lab.machines[0];
    machine.init();
    lab.enable();
    let (names, began) =
        (Vec::from_iter((0..1_000).map(|n| format!("s{n}.example.org"))), Instant::now());
    for (number, names) in names.chunks(100).enumerate() {
        lab.serve(&format!(
            "--detach --name web{number} --network skep-proxy --https {}:8080",
            names.join(":8080,")
        ));
    }
    let mut sorted = names;
    sorted.sort();
    for name in &sorted {
        lab.wait_for(machine, name, 200);
    }
    println!("served after {:?}", began.elapsed());
    assert_eq!(lab.orders(), sorted.len());
}
