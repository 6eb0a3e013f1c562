//! An application and its worker migrate PostgreSQL in an update that fails.

use std::fs;

use skep_testkit::requirements::{missing_programs, skipped};

use super::image::{self, IMAGE, PROGRAMS};
use crate::docker::machines::machine::Machine;

const APPLICATION: &str = "127.0.0.1:5000/shop:1";
/// The second release renames a column and crashes. The first cannot start without that column.
const PROJECT: &str = r#"
x-application: &application
  image: 127.0.0.1:5000/shop:1
  init: true
  restart: always
  depends_on: { db: { condition: service_healthy } }
  command:
    - sh
    - -ec
    - |
      until psql -h db -c 'create table if not exists orders (item text)'; do sleep 1; done
      [ $$RELEASE = 1 ] || { psql -h db -c 'alter table orders rename item to product'; exit 1; }
      psql -h db -c 'select item from orders'
      exec sleep 9999
services:
  web: *application
  worker: *application
  db:
    image: 127.0.0.1:1/programs:1
    command: start-postgres
    restart: always
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data, ./init.sql:/docker-entrypoint-initdb.d/init.sql:ro]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m, start_interval: 1s }
    deploy: { endpoint_mode: dnsrr }
    labels: { BACKUP }
volumes: { data: {} }
"#;

fn publish(machine: &Machine, release: u32) {
    machine.sh(&format!(
        "docker create --name base {IMAGE} sh && docker commit -c 'ENV RELEASE={release}' base {APPLICATION} && \
         docker rm base && docker push {APPLICATION}"
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_commands_bring_back_the_old_release_on_the_old_data() {
    go_back_after_a_failed_migration("skep.volume-backup: stop").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_commands_load_a_dump() {
    go_back_after_a_failed_migration("skep.volume-backup.command: pg_dumpall -h 127.0.0.1").await;
}

async fn go_back_after_a_failed_migration(backup_label: &str) {
    let programs = [&PROGRAMS[..], &["docker-registry", "restic"]].concat();
    if skipped(missing_programs("updates that migrate a database", &programs)) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    image::import(&machines);
    machine.start_skepd(&[]);
    machine.init();
    let config =
        "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: ':5000'}}";
    machine.sh(&format!(
        "echo \"{config}\" > config; docker-registry serve config > registry.log 2>&1 &"
    ));
    machine.sh_until("cat registry.log", "listening on");
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    publish(machine, 1);
    let project = PROJECT.replace("BACKUP", backup_label);
    fs::write(machine.host().lib_dir().join("compose.yaml"), project).unwrap();
    // A dump has this table too, so the script must not run before a load.
    machine.sh("echo 'create table settings (name text);' > init.sql");
    machine.sh("skep up --quiet -p shop");
    machine.sh_until(
        "skep exec shop_web psql -h db -c \"insert into orders values ('honey')\"",
        "INSERT",
    );

    publish(machine, 2);
    let (code, output) = machine.try_sh("skep image update --quiet");
    assert!(code == 3 && output.contains("The backups from just before it are"), "{output}");
    machine
        .sh_until("skep exec shop_db psql -h 127.0.0.1 -c 'select product from orders'", "honey");
    for command in output.lines().filter(|line| line.starts_with("  skep ")) {
        machine.sh(command);
    }
    for service in ["shop_web", "shop_worker"] {
        let query = "sh -c 'psql -h db -Atc \"select item, $RELEASE from orders\"'";
        machine.sh_until(&format!("skep exec {service} {query}"), "honey|1");
    }
    let said = machine.try_sh("skep doctor").1;
    assert!(!said.contains("has not ended"), "{said}");
}
