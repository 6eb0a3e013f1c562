//! A first manager behind 1:1 NAT, and a machine in another network.

use super::lab::Lab;
use crate::docker::machines::machine::Machine;

const PUBLIC: &str = "203.0.113.1";
const PRIVATE: &str = "10.201.0.5";

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_name_nat_and_their_advice_lets_the_machine_join() {
    let Some(machines) = Machine::start(2).await else { return };
    let Some(lab) = Lab::new(&machines) else { return };
    let [first, second] = &machines[..] else { unreachable!() };
    let addresses = [first, second].map(|machine| machine.host().addr());
    // Each machine translates the public address for itself, as its router would.
    let translate = format!("-d {PUBLIC} -j DNAT --to-destination {PRIVATE}");
    first.sh(&format!(
        "set -e; ip address add {PRIVATE}/32 dev eth0; ip route add {PUBLIC} dev lo
         for chain in PREROUTING OUTPUT; do iptables -t nat -I $chain {translate}; done"
    ));
    second.sh(&format!(
        "ip route add {PUBLIC} via {} && ip route add unreachable {PRIVATE}",
        addresses[0]
    ));

    let init = format!("skep swarm init ssh://root@{PUBLIC} --advertise-addr {PRIVATE}");
    let said = lab.laptop(&format!("{init} --release new"));
    assert!(said.contains("only through a VPN"), "{said}");
    let add = format!("skep node add {}", lab.address("root", 1));
    let advice = "skep swarm set-address VPN_ADDRESS";
    lab.refuses(&add, &["nothing was changed", "is behind NAT or", advice]);

    for (number, machine, peer) in [(1, first, addresses[1]), (2, second, addresses[0])] {
        machine.sh(&format!(
            "set -e; ip link add vpn type vxlan id 9 remote {peer} dstport 51820
             ip address add 100.64.0.{number}/24 dev vpn; ip link set vpn up"
        ));
    }
    // The script that stands in for systemd cannot restart Docker, so the test does that.
    let set_address = advice.replace("VPN_ADDRESS", "100.64.0.1");
    first.refuses(&set_address, 1, "systemctl restart docker");
    first.restart_engine();
    first.sh_until(&set_address, "Address changed");
    assert!(lab.laptop(&add).ends_with("is a worker of the swarm, and ready."));
}
