//! The networks of a swarm whose machines have public addresses. These tests need no ESP in the
//! kernel; `cargo vm-test encryption::` captures the traffic.

use std::fs;

use super::machine::{IMAGE, Machine};

const UP: &str = "skep up --quiet --pull never -p shop";
const PLAIN_NETWORKS: &str = "skep network inspect --format '{{.Name}} {{json .Options}}' \
    $(skep network ls --quiet --filter driver=overlay) | grep -v encrypted | cut -d ' ' -f 1 | sort | xargs || true";

/// Gives each machine the address 203.0.113.N, counted from 1, and starts its daemon.
fn make_public(machines: &[Machine]) {
    for (number, machine) in (1..).zip(machines) {
        machine.sh(&format!("ip address add 203.0.113.{number}/24 dev eth0"));
        machine.start_skepd(&[]);
    }
}

/// Deploys a project with a port, whose services stay on this machine.
fn deploy(machine: &Machine) {
    let name = machine.host().name();
    let file = format!(
        "x-all: &all
  image: '{IMAGE}'
  stop_signal: KILL
  command: [httpd, -f, -h, /etc]
  deploy: {{placement: {{constraints: [node.hostname=={name}]}}}}
services: {{web: {{<<: *all, ports: ['8080:80']}}, db: {{<<: *all}}}}"
    );
    fs::write(machine.host().lib_dir().join("compose.yaml"), file).unwrap();
    machine.sh(UP);
}

fn check_project(machine: &Machine) {
    machine.sh_until("skep exec shop_web timeout 3 wget -qO- db/hosts", "localhost");
    machine
        .sh_until("busybox timeout 3 busybox wget -Y off -qO- 203.0.113.1:8080/hosts", "localhost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_public_machine_has_only_encrypted_networks_on_any_kernel() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    make_public(&machines);
    machine.sh("skep swarm init --advertise-addr 203.0.113.1");

    machine.sh("docker network create --driver overlay by-hand");
    deploy(machine);

    assert_eq!(machine.sh(PLAIN_NETWORKS), "");
    check_project(machine);
    assert_eq!(machine.sh(UP), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_public_machine_joins_only_after_the_steps_of_the_manual() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    make_public(&machines);
    manager.init();
    deploy(manager);
    assert_eq!(manager.sh(PLAIN_NETWORKS), "ingress shop_default");
    let token = manager.sh("skep swarm join-token --quiet worker");
    let join = format!("skep swarm join --token {token} 203.0.113.1:2377");

    worker.refuses(&join, 1, "Encrypt the networks of a swarm");

    manager.sh("skep swarm update --encrypt-networks");
    assert!(manager.sh(UP).contains("replaced by an encrypted one"));
    worker.refuses(&join, 1, "such as ingress");
    manager.sh("skep down -p shop");
    manager.sh("skep network rm --force ingress && skep network create --ingress ingress");
    manager.sh(UP);

    assert_eq!(manager.sh(PLAIN_NETWORKS), "");
    worker.sh(&join);
    check_project(manager);
    assert!(!manager.try_sh("skep doctor").1.contains("not encrypted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_traffic_is_a_problem_unless_the_swarm_has_opted_out() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    make_public(&machines);
    manager.init();
    let token = manager.sh("skep swarm join-token --quiet worker");

    manager.sh("skep swarm update --encrypt-networks=false");
    worker.sh(&format!(
        "skep swarm join --advertise-addr 203.0.113.2 --token {token} 203.0.113.1:2377"
    ));
    manager.sh("skep network create back");
    assert_eq!(manager.sh(PLAIN_NETWORKS), "back ingress");
    assert!(!manager.try_sh("skep doctor").1.contains("not encrypted"));

    manager.sh("skep swarm update --encrypt-networks");
    manager.sh_until("skep doctor | tr -s ' \\n' ' '", "are not encrypted: back, ingress");
}
