//! A project of the previous release, while its machines are upgraded one at a time.

use std::{fs, path::Path};

use skep_proto::version::CURRENT;
use skep_testkit::{
    released::previous_release,
    requirements::{missing_programs, skipped},
};

use super::image;
use crate::docker::{
    machines::{
        machine::{IMAGE, Machine},
        volumes::wait_for_reports,
    },
    services::command::program,
};

const UP: &str = "up --quiet --pull never";

/// The project `shop`, whose folder is on the first machine.
struct Shop<'m> {
    machines: &'m [Machine],
}

impl Shop<'_> {
    fn save(&self) {
        let file = format!(
            "x-all: &all
  image: {IMAGE}
  command: sleep 9999
  stop_signal: KILL
  restart: unless-stopped
  deploy: &deploy {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}
services:
  db:
    <<: *all
    image: {}
    command: start-postgres
    stop_signal: SIGINT
    container_name: shop-database
    environment: {{POSTGRES_PASSWORD: $PASSWORD}}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 1s}}
    deploy: {{<<: *deploy, placement: {{constraints: [node.role == worker]}}}}
  web:
    <<: *all
    depends_on: [db]
    labels: {{traefik.enable: 'true'}}
    volumes: ['./site.conf:/etc/site.conf:ro']
    deploy: {{<<: *deploy, mode: global}}
  vpn:
    <<: *all
    devices: [/dev/zero:/dev/tunnel]
    ports: ['127.0.0.1:8090:80']
  guest:
    <<: *all
    container_name: shop-guest
    network_mode: service:vpn
    volumes: [./uploads:/uploads, ./code:/app]
volumes: {{data: {{}}}}",
            image::IMAGE
        );
        let first = &self.machines[0];
        first.sh("mkdir -p shop/{uploads,code} news; cd shop; echo PASSWORD=secret > .env; echo one | tee site.conf code/main");
        fs::write(first.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    }

    #[track_caller]
    fn run(&self, client: &Path, folder: &str, arguments: &str) -> String {
        self.machines[0].sh(&format!("cd {folder} && {} {arguments}", client.display()))
    }

    fn query(&self, sql: &str) -> String {
        format!("skep exec shop_db psql -h 127.0.0.1 -qAt -c '{sql}'")
    }

    /// Lists the project's containers on each machine with their start times, so that a restart
    /// shows too.
    fn containers(&self) -> Vec<String> {
        let list = "unset DOCKER_HOST; docker ps -aq -f name=shop | sort | \
                    xargs docker inspect -f '{{.Name}} {{.State.Status}} {{.State.StartedAt}}'";
        self.machines.iter().map(|machine| machine.sh(list)).collect()
    }

    /// Deploys a new release of another project, and checks that it runs.
    fn deploy_news(&self, client: &Path, release: &str) {
        let file = format!(
            "services: {{app: {{image: '{IMAGE}', command: sleep 9999, stop_signal: KILL, \
             environment: {{RELEASE: '{release}'}}, volumes: [./code:/app], \
             deploy: {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}}}}}"
        );
        let first = &self.machines[0];
        fs::write(first.host().lib_dir().join("news/compose.yaml"), file).unwrap();
        first.sh(&format!("mkdir -p news/code; echo {release} > news/code/main"));
        self.run(client, "news", UP);
        let running = self.run(client, "news", "exec app sh -c 'echo $RELEASE $(cat /app/main)'");
        assert_eq!(running, format!("{release} {release}"));
    }
}

/// Restarts a machine's `skepd` as this version, and waits until each manager can reach it.
fn upgrade(machine: &Machine, managers: &[Machine]) {
    machine.stop_skepd();
    machine.start_skepd(&[]);
    assert!(machine.sh("skep status").contains(CURRENT));
    for manager in managers {
        manager.sh_until("skep raft status | tr -s ' '", "May fail: 1");
        wait_for_reports(manager);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_upgrade_replaces_no_container_and_both_clients_deploy() {
    if skipped(missing_programs("a database during an upgrade", &image::PROGRAMS)) {
        return;
    }
    let Some(release) = previous_release() else { return };
    let Some(machines) = Machine::start(4).await else { return };
    let (managers, worker) = (&machines[..3], &machines[3]);
    let (old, new) = (release.skep_program(), program());
    image::import(std::slice::from_ref(worker));
    machines.iter().for_each(|machine| machine.start_release(&release));
    managers[0].init();
    managers[1..].iter().for_each(|machine| machine.join(&managers[0], "manager"));
    worker.join(&managers[0], "worker");
    wait_for_reports(&managers[0]);

    let shop = Shop { machines: &machines };
    shop.save();
    shop.run(&old, "shop", UP);
    managers[0].sh(&shop.query("create table orders as select 42"));
    let before = shop.containers();
    // Four of `web`, the database, and a holder and a real container each of `vpn` and `guest`.
    assert_eq!(before.concat().matches("running").count(), 9, "{before:?}");

    let check = |step: &str| {
        shop.deploy_news(&old, step);
        for client in [&old, &new, &old] {
            shop.run(client, "shop", UP);
            assert_eq!(shop.containers(), before, "{step}: {}", client.display());
        }
    };
    let lead = |manager: &Machine| {
        managers[0].sh(&format!("skep raft transfer {}", manager.host().name()));
        wait_for_reports(&managers[0]);
    };

    // The clients talk to the first manager.
    upgrade(&managers[1], managers);
    lead(&managers[1]);
    check("old-follower-and-new-leader");
    lead(&managers[2]);
    upgrade(&managers[0], managers);
    check("new-follower-and-old-leader");
    upgrade(&managers[2], managers);
    check("old-worker");
    upgrade(worker, managers);
    check("all-upgraded");

    shop.deploy_news(&new, "new-client");
    assert_eq!(managers[0].sh(&shop.query("table orders")), "42");
    assert_eq!(shop.containers(), before);
}
