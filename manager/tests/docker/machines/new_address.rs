//! A machine that comes back with another address.

use std::net::Ipv4Addr;

use super::machine::{IMAGE, Machine};

/// Runs a service on a pinned volume, and reboots the machine with another address. Returns that.
fn reboot_with_new_address(machine: &Machine) -> Ipv4Addr {
    machine.sh(&format!(
        "skep service create --detach --no-resolve-image --name db --restart-delay 0s \
         --mount source=data,target=/data --stop-signal KILL {IMAGE} sleep 9999"
    ));
    machine.sh_until("skep exec db sh -c 'echo row >/data/rows; cat /data/rows'", "row");
    machine.sh("skep volume pin data");
    machine.kill_skepd();
    machine.host().kill().unwrap();
    machine.host().boot().unwrap();

    let old = machine.host().addr();
    let new = Ipv4Addr::from(old.to_bits() + 100);
    machine.sh(&format!(
        "set -e; read -r _ link _ net _ < <(ip -o address show to {old}); \
         routes=$(ip route show default); ip address del $net dev $link; \
         ip address add {new}/${{net#*/}} dev $link; [ -z \"$routes\" ] || ip route replace $routes"
    ));
    machine.start_skepd(&[]);
    machine.host().start().unwrap();
    new
}

/// These machines have no systemd, so the test restarts the engine when the daemon asks for that.
fn restart_engine_and_read_data(machine: &Machine) {
    machine.sh_until("skep status", "systemctl restart docker");
    machine.restart_engine();
    machine.sh_until("skep exec db cat /data/rows", "row");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_machine_follows_the_address_of_its_interface() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    let addr = machine.host().addr();
    let interface = machine.sh(&format!("ip -o address show to {addr} | cut -d' ' -f2"));
    machine.sh(&format!("skep swarm init --advertise-addr {interface}"));

    let new = reboot_with_new_address(machine);
    machine.sh_until("skep status --format '{{.AdvertiseAddr}}'", &format!("{new}:"));
    restart_engine_and_read_data(machine);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_doctor_replaces_a_chosen_address() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();

    let command = format!("skep swarm set-address {}", reboot_with_new_address(machine));
    let found = machine.sh_until("skep doctor", &command);
    assert!(!found.contains("node rm"), "{found}");
    machine.refuses("skep swarm set-address 203.0.113.7", 1, "does not have the address");
    machine.host().wait_until_up().unwrap();
    machine.refuses(&command, 1, "systemctl restart docker");
    restart_engine_and_read_data(machine);
}
