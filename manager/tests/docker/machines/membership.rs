//! Joining and leaving on machines that have IPv6 addresses, or engines with options of their own.

use skep_testkit::docker_hosts::{is_engine_before, skipped_before};

use super::machine::{IMAGE, Machine};

/// Docker's client at the engine's own socket.
const ENGINE: &str = "docker -H unix:///var/run/docker.sock";
const READY_NODES: &str = "skep node ls --format '{{.Status}}' | grep --count Ready";

/// Gives the machines the addresses fd77::1, fd77::2 and so on.
fn add_ipv6(machines: &[Machine]) {
    for (machine, number) in machines.iter().zip(1..) {
        machine.sh(&format!("ip address add fd77::{number}/64 dev eth0 nodad"));
    }
}

fn create_global_service(machine: &Machine, name: &str, options: &str) {
    machine.sh(&format!(
        "skep service create --quiet --no-resolve-image --name {name} --mode global {options} \
         --update-monitor 1ms --stop-signal KILL {IMAGE} sleep 9999"
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swarm_of_ipv6_addresses_forms_and_fails_over() {
    let Some(machines) = Machine::start(3).await else { return };
    add_ipv6(&machines);
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    machines[0].sh("skep swarm init --advertise-addr fd77::1");
    let token = machines[0].sh("skep swarm join-token --quiet manager");
    // The leader finds the address of the second one itself.
    machines[1].sh(&format!("skep swarm join --token {token} [fd77::1]:2377"));
    machines[2].sh(&format!("skep swarm join --token {token} --advertise-addr fd77::3 fd77::1"));
    machines[0].sh_until(READY_NODES, "3");
    let members = machines[0].sh_until("skep raft status", "1 more manager");
    for number in 1..=3 {
        assert!(members.contains(&format!("[fd77::{number}]:2377")), "{members}");
    }

    // Engines before 29.10 leave room only for a header of IPv4.
    machines[0].sh("skep network create wide");
    let created = machines[0].sh("skep network inspect wide");
    assert_eq!(created.contains("\"1480\""), is_engine_before(29, 10), "{created}");

    machines[0].kill_skepd();
    machines[1].sh_until("skep config ls && echo answered", "answered");
    // The engine of the first machine must find another manager too.
    create_global_service(&machines[1], "everywhere", "");
    machines[0].sh_until(&format!("{ENGINE} ps"), "everywhere");
    machines[0].start_skepd(&[]);
    machines[0].sh_until("skep raft status", "1 more manager");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swarm_of_ipv6_addresses_is_taken_over_and_keeps_its_ipv6_network_from_an_undo() {
    // The managers of Engine 20.10 can allocate an IPv6 subnet.
    if skipped_before(23, 0) {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    add_ipv6(&machines);
    let (manager, worker) = (&machines[0], &machines[1]);
    manager.sh(&format!("{ENGINE} swarm init --advertise-addr fd77::1"));
    let token = manager.sh(&format!("{ENGINE} swarm join-token --quiet worker"));
    worker.sh(&format!("{ENGINE} swarm join --token {token} [fd77::1]:2377"));
    manager.start_skepd(&[]);
    manager.sh("skep takeover run --yes");
    manager.sh_until("skep raft status", "[fd77::1]:2378");
    create_global_service(manager, "everywhere", "");
    worker.sh_until(&format!("{ENGINE} ps"), "everywhere");

    manager.sh("skep network create --ipv6 --subnet 10.22.1.0/24 --subnet fd00:22::/64 both");
    manager.refuses("skep takeover undo --yes", 1, "skep network rm both");
    manager.sh("skep network rm both && skep takeover undo --yes");
    manager.sh_until(&format!("{ENGINE} node ls"), "Leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn init_and_up_name_live_restore_as_the_cause() {
    let Some(machines) = Machine::start_with(&[&["--live-restore"]]).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.sh(&format!(
        "mkdir app && echo 'services: {{web: {{image: {IMAGE}}}}}' > app/compose.yaml"
    ));
    for line in ["skep swarm init", "cd app && skep up --detach --pull never"] {
        let printed = machine.sh(line);
        assert!(printed.contains("while its option live-restore is on"), "{line}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_the_default_address_of_its_engine_and_warns_when_it_leaves() {
    let option = "--swarm-default-advertise-addr=second";
    let Some(machines) = Machine::start_with(&[&[option]]).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.refuses("skep swarm init", 1, "swarm-default-advertise-addr \"second\"");

    machine.sh("ip link add second up type bridge && ip address add 192.0.2.7/24 dev second");
    let printed = machine.sh("skep swarm init");
    assert!(printed.contains("192.0.2.7:2377"), "{printed}");
    machine.sh_until(&format!("{ENGINE} info --format '{{{{.Swarm.NodeAddr}}}}'"), "192.0.2.7");

    let printed = machine.sh("skep swarm leave --force");
    assert!(printed.contains("docker compose restart"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_a_dead_manager_removes_its_whole_machine() {
    let Some(machines) = Machine::start(3).await else { return };
    let [first, second, dead] = &machines[..] else { unreachable!() };
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    first.init();
    second.join(first, "manager");
    dead.join(first, "manager");
    first.sh_until(READY_NODES, "3");
    first.sh_until("skep raft status", "1 more manager");
    dead.kill_skepd();
    dead.host().kill().unwrap();

    let commands = "skep doctor 2>&1 | grep -oE 'skep node (demote|rm --force) [a-z0-9]+'";
    first.sh(&format!("set -e; {}", first.sh_until(commands, "rm --force")));

    let listed = first.sh_until("skep node ls", first.host().name());
    assert!(!listed.contains(dead.host().name()), "{listed}");
}
