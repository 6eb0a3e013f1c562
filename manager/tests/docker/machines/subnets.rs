//! The swarm's networks get subnets and an MTU that fit its machines.

use super::{machine::Machine, over_ssh::lab::Lab};

const INSPECT: &str = "skep network inspect -f \
    '{{(index .IPAM.Config 0).Subnet}} {{index .Options \"com.docker.network.driver.mtu\"}}'";

#[tokio::test(flavor = "multi_thread")]
async fn networks_avoid_the_routes_of_the_first_machine_and_of_one_that_is_added() {
    let Some(machines) = Machine::start(2).await else { return };
    let Some(lab) = Lab::new(&machines) else { return };
    let [first, second] = &machines[..] else { unreachable!() };
    first.sh("ip route add 10.0.0.0/8 dev eth0 table 52 && ip link set eth0 mtu 1420");
    second.sh("ip route add 172.16.0.0/20 dev eth0 && ip link set eth0 mtu 1380");

    lab.laptop(&format!("skep swarm init {} --release new", lab.address("root", 0)));
    first.sh("skep network create early");
    assert_eq!(first.sh(&format!("{INSPECT} ingress")), "172.16.0.0/24 1420");
    assert_eq!(first.sh(&format!("{INSPECT} early")), "172.16.1.0/24 1420");
    first.sh("skep network rm early");
    // As if it were adopted: the second engine would give this range to its own bridge.
    let bridge = "env -u DOCKER_HOST docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}'";
    let taken = first.sh(&format!("{bridge} docker_gwbridge"));
    first.sh(&format!("skep network create --subnet {taken} adopted"));

    let add = format!("skep node add {}", lab.address("root", 1));
    lab.refuses(&add, &["172.16.0.0/20 overlaps ingress (172.16.0.0/24)", "add --yes"]);
    assert_ne!(second.try_sh("command -v /usr/local/bin/skepd").0, 0);
    lab.laptop(&format!("{add} --yes"));
    assert_ne!(second.sh(&format!("{bridge} docker_gwbridge")), taken);
    first.sh("skep network rm adopted");

    let advice = "skep doctor 2>&1 | grep -Eo 'skep network (rm|create) .*ingress$'";
    let commands = first.sh_until(advice, "skep network create --ingress ingress");
    first.sh(&format!("set -e\n{commands}"));
    first.sh_until(&format!("{INSPECT} ingress"), "172.16.16.0/24 1380");
    assert!(!first.try_sh("skep doctor").1.contains("overlaps"));
}
