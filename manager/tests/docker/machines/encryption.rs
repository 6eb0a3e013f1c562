//! The networks of a swarm whose machines have public addresses. These tests need no ESP in the
//! kernel; `cargo vm-test encryption::` captures the traffic.

use std::fs;

use skep_objects::network::VXLAN_IDS_OPTION;
use skep_testkit::requirements::{missing_programs, skipped};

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

const ENGINE: &str = "docker --host unix:///var/run/docker.sock";
/// Counts the pings of 1,000 bytes that arrive in clear, before any filter.
const COUNT_CLEAR: &str =
    "iptables -t raw -I PREROUTING -p udp --dport 4790 -m length --length 1078";
const ENGINE_RULES: &str = "iptables-save | grep -e --bytecode -e --u32 | sort";

/// Without ESP in the kernel, nothing passes while a network is protected.
#[tokio::test(flavor = "multi_thread")]
async fn no_packet_leaves_in_clear_when_a_firewall_deletes_the_engines_rules() {
    if skipped(missing_programs("encrypted networks", &["nft"])) {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    manager.sh("skep swarm init --data-path-port 4790");
    worker.join(manager, "worker");
    // Both networks have the same VXLAN ID. Returns the line that pings the worker's task.
    let deploy = |name: &str, options: &str| {
        manager.sh_until(
            &format!(
                "skep network create {options} --opt {VXLAN_IDS_OPTION}=5000 {name} && echo made"
            ),
            "made",
        );
        manager.sh(&format!(
            "skep service create --quiet --no-resolve-image --stop-signal KILL --name {name} \
             --mode global --network {name} --endpoint-mode dnsrr {IMAGE} sleep 9999"
        ));
        let task = format!("$({ENGINE} ps --quiet --filter name={name})");
        let format = format!("{{{{.NetworkSettings.Networks.{name}.IPAddress}}}}");
        let address = worker.sh(&format!("{ENGINE} inspect --format '{format}' {task}"));
        format!("{ENGINE} exec {task} ping -c 20 -i .1 -W 1 -s 1000 {address}")
    };
    let clear_packets =
        || worker.sh("iptables -t raw -nvxL PREROUTING | awk '/4790/ { print $1 }'");
    worker.sh(COUNT_CLEAR);
    let ping = deploy("safe", "--opt encrypted");
    manager.sh_until("nft list table inet skep-encryption-owned", "drop");
    manager.sh(&format!("{ping}; true"));
    let rules = manager.sh(ENGINE_RULES);
    assert_eq!(rules.lines().count(), 2, "{rules}");

    let reload = "iptables -t mangle -F OUTPUT; iptables -F INPUT";
    for flush in [reload, "nft flush ruleset"] {
        manager.sh(&format!("({ping}) & {flush}; wait"));
        manager.sh_until(ENGINE_RULES, &rules);
        assert_eq!((clear_packets(), manager.sh(ENGINE_RULES)), ("0".to_owned(), rules.clone()));
    }

    manager.kill_skepd();
    manager.sh(&format!("iptables-save > saved; {reload}; {ping}; iptables-restore < saved"));
    assert_eq!(clear_packets(), "0");
    manager.start_skepd(&[]);

    // A marked packet that IPsec would not transform is dropped.
    manager.sh_until("nft list table inet skep-encryption-owned", "drop");
    manager.sh(&format!("ip xfrm policy flush && ({ping}; true)"));
    assert_eq!(clear_packets(), "0");

    manager.sh_until("skep service rm safe", "safe");
    manager.sh_until("skep network rm safe && echo removed", "removed");
    for machine in &machines {
        let left = format!("({ENGINE_RULES}; nft list tables | grep skep-encryption) | wc -l");
        machine.sh_until(&format!("echo left=$({left})"), "left=0");
    }
    manager.sh_until(&format!("{} && echo passes", deploy("plain", "")), "passes");
    assert_ne!(clear_packets(), "0");
}
