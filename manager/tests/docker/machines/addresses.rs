//! The addresses and ports of machines, through a takeover, a join and a power cut.

use super::machine::{IMAGE, Machine};

/// Waits until the machine listens on exactly these TCP ports, and only at its own address. The
/// port of images is on the loopback address.
#[track_caller]
fn wait_for_ports(machine: &Machine, ports: &[u16]) {
    let addrs =
        Vec::from_iter(ports.iter().map(|port| format!("{}:{port}", machine.host().addr())));
    machine.sh_until(
        "echo [ $(ss -Hltn '! src 127.0.0.1:377' | awk '{print $4}' | sort) ]",
        &format!("[ {} ]", addrs.join(" ")),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_keep_their_addresses_and_find_each_other_after_a_power_cut() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    let [addr, workers_addr] = [manager, worker].map(|machine| machine.host().addr().to_string());
    manager.engine_docker(&["swarm", "init", "--listen-addr", &addr]).unwrap();
    manager.start_skepd(&[]);
    manager.sh("skep takeover run --yes");
    wait_for_ports(manager, &[2377, 2378, 7946]);
    manager.refuses(
        "docker swarm init --force-new-cluster --data-path-port 5000",
        1,
        "leave out --data-path-port",
    );

    worker.start_skepd(&[]);
    let join = format!(
        "docker swarm join --token {} {addr}",
        manager.sh("skep swarm join-token -q worker")
    );
    worker.refuses(&format!("{join} --listen-addr {addr}"), 1, "of this machine");
    worker.sh(&format!("{join} --listen-addr {workers_addr}"));
    wait_for_ports(worker, &[7946]);

    manager.sh(&format!(
        "docker network create --driver overlay --subnet 0.0.0.0/26 net && \
         skep service create --detach --no-resolve-image --name web --mode global --network net \
         --endpoint-mode dnsrr --restart-delay 0s {IMAGE} sleep 9999"
    ));
    let wait_for_overlay = || {
        for machine in &machines {
            let lookup = "docker exec $(docker ps -qf name=web) nslookup -type=a web";
            machine
                .sh_until(&format!("echo found $({lookup} | grep -c '^Address: 10')"), "found 2");
        }
    };
    wait_for_overlay();

    for machine in &machines {
        machine.kill_skepd();
        machine.host().kill().unwrap();
        machine.host().boot().unwrap();
    }
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    worker.host().start().unwrap();
    wait_for_ports(worker, &[7946]);
    manager.sh_until("skep doctor", "the Docker Engine is stopped on");
    manager.host().start().unwrap();
    wait_for_overlay();
    wait_for_ports(manager, &[2377, 2378, 7946]);
    // The worker would dial the manager again only after a minute.
    let log = std::fs::read_to_string(manager.host().log_path()).unwrap();
    assert!(
        log.lines()
            .any(|line| line.contains("bootstrap node list") && line.contains(&workers_addr))
    );
    let managers = "env -u DOCKER_HOST docker info -f 'knows {{len .Swarm.RemoteManagers}}'";
    manager.sh_until(managers, "knows 1");

    manager.sh("skep backup create swarm.backup");
    manager.stop_skepd();
    manager.sh("mv skep lost");
    manager.start_skepd(&[]);
    manager.sh("skep backup restore swarm.backup");
    wait_for_ports(manager, &[2377, 2378, 7946]);
}
