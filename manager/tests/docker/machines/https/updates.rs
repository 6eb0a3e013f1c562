//! Updates of sites that have one replica and default settings.

use std::fs;

use super::{lab::Lab, load, site::SHOP};
use crate::docker::machines::machine::{IMAGE, eventually};

/// The host name of a service that is routed by Traefik's labels, with a middleware of its own.
const OWN: &str = "own.example.org";
const OWN_PATH: &str = "/app/hostname";

/// A release needs two seconds before it listens.
fn project() -> String {
    format!(
        "x-site: &site
  image: {IMAGE}
  command: [sh, -c, 'sleep 2; [ $RELEASE != broken ] && exec httpd -f -p 8080 -h /etc']
  init: true
services:
  web: {{<<: *site, labels: {{skep.https: '{SHOP}:8080'}}}}
  own:
    <<: *site
    networks: [skep-proxy]
    deploy:
      labels:
        traefik.enable: 'true'
        traefik.http.routers.own.rule: Host(`{OWN}`)
        traefik.http.routers.own.tls.certresolver: le
        traefik.http.routers.own.middlewares: own
        traefik.http.middlewares.own.stripprefix.prefixes: /app
        traefik.http.services.own.loadbalancer.server.port: 8080
networks: {{skep-proxy: {{external: true}}}}"
    )
}

async fn update(count: u32) {
    let Some(lab) = Lab::start(1).await else { return };
    let machine = &lab.machines[0];
    machine.init();
    lab.enable();
    fs::write(machine.host().lib_dir().join("compose.yaml"), project()).unwrap();
    let up = |release: &str| format!("RELEASE={release} skep up --quiet --pull never -p shop");
    let request = |number: usize| {
        let (name, path) = [(SHOP, "/hostname"), (OWN, OWN_PATH)][number % 2];
        let (response, _) = lab.request(machine, name, path, "")?;
        if response.starts_with("HTTP/1.0 200") {
            Ok(())
        } else {
            Err(format!("{name}: {response}").into())
        }
    };
    machine.sh(&up("first"));
    (0..2).for_each(|number| eventually("both sites", || request(number)));
    load::without_failure(request, || {
        for release in 0..count {
            if release == count / 2 {
                machine.refuses(&up("broken"), 3, "exit");
            } else {
                machine.sh(&up(&release.to_string()));
            }
        }
    });

    // Traefik keeps the address of a dead task for some seconds.
    machine.sh("skep service scale shop_own=2");
    let host_name =
        || lab.request(machine, OWN, OWN_PATH, "").unwrap().0.lines().last().map(str::to_owned);
    eventually("two tasks", || (host_name() != host_name()).then_some(()).ok_or("one task"));
    machine.sh("unset DOCKER_HOST; docker kill $(docker ps -qf name=shop_own.2)");
    (0..4).for_each(|_| request(1).unwrap());
}

mod timed {
    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_through_updates_and_a_crashing_release() {
        super::update(3).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "takes minutes: cargo test --workspace --test processes twenty_updates -- --ignored --nocapture"]
    async fn no_request_fails_through_twenty_updates() {
        super::update(20).await;
    }
}
