//! Traefik's labels work where Compose users write them.

use std::fs;

use super::lab::Lab;
use crate::docker::machines::machine::IMAGE;

#[tokio::test(flavor = "multi_thread")]
async fn a_router_and_its_middleware_work_under_labels() {
    let Some(lab) = Lab::start(1).await else { return };
    let machine = &lab.machines[0];
    machine.init();
    lab.enable();
    let file = format!(
        "services:
  web:
    image: {IMAGE}
    command: [httpd, -f, -p, '8080', -h, /]
    stop_signal: KILL
    labels:
      - skep.https=shop.example.org:8080
      - traefik.http.routers.shop-web.rule=Host(`shop.example.org`)
      - traefik.http.routers.shop-web.middlewares=shop-etc
      - traefik.http.middlewares.shop-etc.addprefix.prefix=/etc"
    );
    fs::write(machine.host().lib_dir().join("compose.yaml"), file).unwrap();

    machine.sh("skep up --quiet --pull never -p shop");

    // The requested file exists only below the middleware's prefix.
    lab.wait_for(machine, "shop.example.org", 200);
}
