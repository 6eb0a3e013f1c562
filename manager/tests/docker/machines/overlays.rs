//! Tests the findings of `skep doctor` about real engines and the overlay network between them.

use super::machine::{IMAGE, Machine};

#[tokio::test(flavor = "multi_thread")]
async fn a_path_with_a_small_mtu_and_a_frozen_engine_are_named() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    manager.start_skepd(&[]);
    manager.init();
    // A black hole: the worker drops large packets without an ICMP error. It has no `skepd`.
    worker.sh("iptables -I INPUT -p udp --dport 4789 -m length --length 1281:65535 -j DROP");
    worker.join_engine(manager, &manager.sh("skep swarm join-token -q worker"));
    let create = |name: &str, options: &str| {
        manager.sh(&format!("skep network create {options} {name}"));
        manager.sh(&format!(
            "skep service create --detach --no-resolve-image --stop-signal KILL --name {name} \
             --mode global --network {name} --endpoint-mode dnsrr {IMAGE} sleep 9999"
        ));
    };
    create("wide", "");
    create("narrow", "--opt com.docker.network.driver.mtu=1280");

    let doctor = "skep doctor | tr -s ' \\n' ' '";
    let found = manager.sh_until(doctor, "overlay networks: wide");
    assert!(found.contains("com.docker.network.driver.mtu=1280"), "{found}");
    assert!(!found.contains("overlay networks: narrow"), "{found}");

    manager.host().freeze();
    let found = manager.sh_until(doctor, "the Docker Engine does not answer on");
    assert!(!found.contains("is stopped") && !found.contains("node is not ready"), "{found}");
    manager.host().thaw();
}
