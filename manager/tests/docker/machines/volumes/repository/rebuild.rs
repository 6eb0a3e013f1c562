//! The tutorial's application comes back after the loss of all its machines.

use std::time::Instant;

use serde_json::json;
use skep_testkit::{examples::files, minio::Minio};

use super::{
    ACCESS, BUCKET, DATA, Database, SERVER, add_repository, database_service, is_skipped,
    start_storage, write, write_access,
};
use crate::docker::machines::{
    https::lab::Lab,
    machine::{IMAGE, Machine},
    volumes::{block, host_paths, wait_for_reports},
};

const TUTORIAL: &str = include_str!("../../../../../../docs/start/tutorial.md");
const MANUAL: &str = include_str!("../../../../../../docs/guides/restores.md");
const SHOP: &str = "shop.example.org";
const SECRET: &str = "the password of the database";

#[tokio::test(flavor = "multi_thread")]
async fn two_commands_rebuild_the_swarm_on_new_machines_and_restic_alone_restores_a_volume() {
    if is_skipped() {
        return;
    }
    let Some(lab) = Lab::start(6).await else { return };
    let (old, new) = lab.machines.split_at(3);
    let storage = start_storage(&new[0]);
    deploy(&lab, old);
    let certificate = lab.wait_for(&old[0], SHOP, 200);
    let token = old[0].sh(
        "{ skep user create ci && skep user grant ci deployer --stack shop && skep user token ci > token; } > log 2>&1 && cat token",
    );
    let database = Database::of_stack(&old[0]);
    database.create_table();
    let rows = database.insert(10_000);
    add_repository(&old[0], &storage);
    println!("{}", old[0].sh("skep backup run --quiet"));
    let snapshot_host = old[0].sh("skep backup repository inspect -f '{{.Host}}'");

    // The CA ends with the first machine, so nobody can order another certificate.
    for (lost, replacement) in old.iter().zip(new) {
        lost.kill_skepd();
        lost.host().kill().unwrap();
        replacement.stop_skepd();
        replacement.sh(&format!("hostname {}", lost.host().name()));
        replacement.start_skepd(&[]);
    }
    let (manager, started) = (&new[0], Instant::now());
    let (url, addr) = (storage.restic_url(BUCKET), manager.host().addr());
    write_access(manager, &storage);
    manager.sh(&format!(
        "skep backup restore --new-machines --advertise-addr {addr} --repository {url} {ACCESS}"
    ));
    new[1..].iter().for_each(|machine| machine.join(manager, "manager"));
    wait_for_reports(manager);
    for machine in new {
        assert_eq!(machine.sh("docker ps --all --quiet --filter name=shop_db"), "");
    }
    println!("{}", manager.sh("skep volume restore --all --yes --quiet"));
    assert_eq!(Database::of_stack(manager).digest(), rows);
    for machine in new {
        assert_eq!(lab.wait_for(machine, SHOP, 200), certificate);
    }
    println!("the application was back after {:.0?}", started.elapsed());

    new[1].sh("test -f docker/volumes/shop_data/_data/PG_VERSION");
    assert_eq!(manager.sh("skep exec shop_db cat /run/secrets/db-password"), SECRET);
    let deployer = format!("SKEP_HOST={addr} SKEP_TOKEN={token} skep");
    manager.sh_until(&format!("{deployer} service ls"), "shop_web");
    restore_as_deployer(manager, &deployer, &url);
    assert_eq!(restore_by_hand(&new[2], &storage, &snapshot_host), rows);
}

/// `skep` is the command of a deployer of the stack.
fn restore_as_deployer(manager: &Machine, skep: &str, url: &str) {
    let database = Database::of_stack(manager);
    let saved = database.insert(1);
    manager.sh(&format!("{skep} backup run --quiet shop_data"));
    assert_eq!(database.digest(), saved);
    database.insert(1);
    manager.sh(&format!("{skep} volume restore --quiet --stop shop_data"));
    assert_eq!(database.digest(), saved);
    for command in ["ls --all-swarms", "status", "repository inspect"] {
        let seen = manager.sh(&format!("{skep} backup {command}"));
        assert!(seen.contains("shop_data"), "{seen}");
        assert!(!seen.contains("swarm state") && !seen.contains(url), "{seen}");
    }
    let copy = format!("{skep} volume restore --as blog_data shop_data");
    manager.refuses(&copy, 1, "lacks the permission 'deploy'");
}

/// Follows the tutorial, with other images.
fn deploy(lab: &Lab, machines: &[Machine]) {
    let manager = &machines[0];
    manager.init();
    machines[1..].iter().for_each(|machine| machine.join(manager, "manager"));
    wait_for_reports(manager);
    lab.enable();
    for (name, content) in files(TUTORIAL) {
        write(manager, &name, &content);
    }
    let web = json!({ "image": IMAGE, "command": "httpd -f -h /etc", "stop_signal": "SIGKILL" });
    let overrides = json!({ "services": { "web": web, "db": database_service() } });
    write(manager, "compose.override.yaml", &overrides.to_string());
    manager.sh(&format!(
        "skep volume pin --force --node {} shop_data && \
         DB_PASSWORD='{SECRET}' skep up --quiet --pull never",
        machines[1].host().name()
    ));
}

/// Runs the commands of the manual, and returns the digest of a database on their volume.
fn restore_by_hand(machine: &Machine, storage: &Minio, snapshot_host: &str) -> String {
    write_access(machine, storage);
    write(machine, "server.sh", SERVER);
    let commands = block(MANUAL, "restic restore latest");
    let mounts = String::from_iter(host_paths().map(|path| format!(" -v {path}:{path}:ro")));
    machine.sh(&format!(
        "set -e; unset DOCKER_HOST; . ./restic.env; SNAPSHOT_HOST={snapshot_host}\n{commands}\n\
         docker run --detach --name copy --network none -e PGDATA={DATA} -v shop_data:{DATA} {mounts} \
         {IMAGE} /bin/sh -c \"$(< server.sh)\""
    ));
    Database::new(machine, "env -u DOCKER_HOST docker exec copy").digest()
}
