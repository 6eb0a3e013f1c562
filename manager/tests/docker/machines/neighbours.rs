//! Plain containers on a network of the swarm, through reboots and drains.

use std::fs;

use tokio::task::block_in_place;

use super::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

/// What `skepd` logs when it has started a container that the engine has given up.
const REPEATED_START: &str = "started a container that had waited for the swarm";

/// Runs a line with the engine's own socket.
fn sh(machine: &Machine, line: &str) -> String {
    machine.sh(&format!("unset DOCKER_HOST; set -e; {line}"))
}

fn wait_for_state(machine: &Machine, container: &str, text: &str) {
    let format = "'is-{{.State.Status}} {{.State.Error}}'";
    machine.sh_until(&format!("env -u DOCKER_HOST docker inspect -f {format} {container}"), text);
}

fn run(machine: &Machine, name: &str, options: &str) {
    sh(
        machine,
        &format!("docker run -d --name {name} --stop-signal KILL {options} {IMAGE} sleep 9999"),
    );
}

/// Creates the network `proxy` with a service `wiki` on it.
fn create_shared_network(manager: &Machine) {
    manager.sh(&format!(
        "skep network create --attachable proxy && skep service create --detach --name wiki \
         --no-resolve-image --network proxy --endpoint-mode dnsrr --stop-signal KILL {IMAGE} sleep 9999"
    ));
    manager.sh_until("skep exec wiki echo reached", "reached");
}

/// Runs the command of `skep-shutdown.service`, while systemd has these jobs.
fn stop_tasks(machine: &Machine, jobs: &str) {
    machine.sh(&format!(
        "mkdir -p unit; printf '#!/bin/sh\\necho {jobs}\\n' > unit/systemctl; chmod +x unit/systemctl; \
         PATH=$PWD/unit:$PATH skepd stop-tasks"
    ));
    assert_eq!(machine.sh("skep node ls --format '{{.Availability}}'"), "Drain");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_starts_attached_containers_while_its_node_is_drained() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    create_shared_network(machine);
    let names = ["edge", "photos", "mail"];
    names.iter().for_each(|name| run(machine, name, "--network proxy --restart unless-stopped"));
    // The engine answers only when it has started its containers, or has given them up.
    let check = || {
        let states = sh(machine, "docker inspect -f '{{.State.Status}}' edge photos mail");
        assert_eq!(states, ["running"; 3].join("\n"));
        machine.sh_until("skep exec wiki ping -c 1 edge", "1 packets received");
    };

    stop_tasks(machine, "1 docker.service restart");
    machine.restart_engine();
    check();

    stop_tasks(machine, "1 docker.service stop 2 shutdown.target start 3 reboot.target start");
    block_in_place(|| machine.host().stop()).unwrap();
    machine.stop_skepd();
    block_in_place(|| machine.host().kill().and_then(|()| machine.host().boot())).unwrap();
    machine.start_skepd(&[]);
    block_in_place(|| machine.host().start().and_then(|()| machine.host().wait_until_up()))
        .unwrap();
    check();

    // An operator's drain ends although the containers stay, and they can still be restarted.
    machine.sh(&format!(
        "skep service rm wiki && timeout 100 skep node drain {}",
        machine.host().name()
    ));
    sh(machine, "docker restart edge; docker exec edge ping -c 1 photos");
    assert!(!fs::read_to_string(machine.skepd_log()).unwrap().contains(REPEATED_START));
}

#[tokio::test(flavor = "multi_thread")]
async fn attached_containers_return_after_a_power_cut_although_the_manager_is_late() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    form_swarm(&machines);
    create_shared_network(manager);
    for machine in &machines {
        run(machine, "vpn", "--network proxy --restart unless-stopped");
        run(machine, "guest", "--network container:vpn --restart always");
        run(machine, "stopped", "--network proxy --restart unless-stopped");
        run(machine, "once", "--network proxy");
        sh(machine, "docker stop stopped");
    }

    for machine in &machines {
        machine.kill_skepd();
        block_in_place(|| machine.host().kill().and_then(|()| machine.host().start())).unwrap();
    }
    worker.start_skepd(&[]);
    machines.iter().for_each(|machine| wait_for_state(machine, "vpn", "attach"));
    manager.start_skepd(&[]);

    for machine in &machines {
        wait_for_state(machine, "guest", "is-running");
        sh(machine, "docker exec guest ping -c 1 vpn");
        let states = sh(machine, "docker inspect -f '{{.State.Status}}' stopped once");
        assert_eq!(states, "exited\nexited");
    }
}
