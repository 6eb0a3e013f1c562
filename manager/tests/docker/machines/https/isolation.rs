//! Only the proxy reaches the site of a project.

use std::fs;

use tokio::task::block_in_place;

use super::lab::Lab;
use crate::docker::machines::machine::{IMAGE, Machine};

const CONTAINERS: &str =
    "env -u DOCKER_HOST docker ps --quiet --filter name=traefik --filter name=wiki";

/// Deploys a project with the site `NAME.example.org`, and these further labels.
pub fn deploy(machine: &Machine, name: &str, ports: &str, labels: &str) {
    let file = format!(
        "services:
  web:
    image: {IMAGE}
    command: [httpd, -f, -h, /etc]
    stop_signal: KILL
    ports: [{ports}]
    labels: {{skep.https: {name}.example.org, {labels}}}"
    );
    fs::write(machine.host().lib_dir().join(format!("{name}.yaml")), file).unwrap();
    machine.sh(&format!("skep up --quiet --pull never -p {name} -f {name}.yaml"));
}

/// Checks that the blog reaches none of the wiki's addresses, at which the wiki itself answers.
fn check_isolation(machine: &Machine) {
    let addresses = machine
        .sh("skep exec wiki_web ip -o -4 address | awk -F '[ /]+' '$2 != \"lo\" { print $4 }'");
    assert_eq!(addresses.lines().count(), 3, "{addresses}");
    for address in addresses.lines() {
        let request = format!("timeout 2 wget -qO- http://{address}/hostname");
        machine.sh(&format!("skep exec wiki_web {request}"));
        assert_ne!(machine.try_sh(&format!("skep exec blog_web {request}")).0, 0, "{address}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_closed_to_other_projects_and_on_its_port_also_after_a_power_cut() {
    let Some(lab) = Lab::start(1).await else { return };
    let machine = &lab.machines[0];
    machine.init();
    lab.enable();
    deploy(machine, "wiki", "'8080:80'", "skep.https-allow: 10.99.0.0/16");
    lab.wait_for(machine, "wiki.example.org", 403);
    assert_ne!(machine.try_sh("busybox nc -w 2 127.0.0.1 8080 < /dev/null").0, 0);

    let before = machine.sh(CONTAINERS);
    deploy(machine, "blog", "", "");
    lab.wait_for(machine, "blog.example.org", 200);
    check_isolation(machine);
    assert_eq!(machine.sh(CONTAINERS), before);

    machine.kill_skepd();
    machine.host().kill().unwrap();
    block_in_place(|| machine.host().start()).unwrap();
    machine.start_skepd(&[]);
    lab.wait_for(machine, "blog.example.org", 200);
    machine.sh_until("skep exec wiki_web echo runs", "runs");
    check_isolation(machine);

    let before = machine.sh(CONTAINERS);
    machine.sh("skep down -p blog");
    lab.get(machine, "wiki.example.org", 403).unwrap();
    assert_eq!(machine.sh(CONTAINERS), before);
}
