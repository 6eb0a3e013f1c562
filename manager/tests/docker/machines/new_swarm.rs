//! An unchanged stack in a swarm that Skep has initialized.

use super::{
    curl,
    machine::{ENGINE_SOCKET, IMAGE, Machine, SKEP_SOCKET, eventually, wait_for_output},
    shop,
};

#[tokio::test(flavor = "multi_thread")]
async fn one_machine_behind_nat_runs_the_stack_after_a_restart_and_rotates_its_ca() {
    let Some(machines) = Machine::start(1).await.and_then(shop::install) else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    // No host of the test's subnet has this address.
    let [a, b, c, _] = machine.host().addr().octets();
    machine.docker(&["swarm", "init", &format!("--advertise-addr={a}.{b}.{c}.200")]).unwrap();
    machine.wait_until_engine_joined();
    shop::deploy(machine, Machine::docker);
    shop::wait_for_routes(&machines, 1);

    let proxy = shop::containers(machine, "shop_proxy");
    machine.stop_skepd();
    machine.start_skepd(&[]);
    eventually("a scale-out", || machine.docker(&["service", "scale", "--detach", "shop_web=2"]));
    shop::wait_for_routes(&machines, 2);
    assert_eq!(shop::containers(machine, "shop_proxy"), proxy);

    machine.restart_engine();
    let root = machine.docker(&["swarm", "ca"]).unwrap();
    machine.docker(&["swarm", "ca", "--rotate", "--detach"]).unwrap();
    wait_for_output("Ready Ready", || {
        machine.docker(&["node", "ls", "--format", "{{.Status}} {{.TLSStatus}}"])
    });
    eventually("a new root", || match machine.docker(&["swarm", "ca"]) {
        Ok(now) if now != root => Ok(()),
        other => Err(format!("{other:?}")),
    });
    shop::wait_for_routes(&machines, 2);
}

pub async fn three_machines_run_the_stack_and_only_managers_give_tasks_swarm_access() {
    let Some(machines) = Machine::start(3).await.and_then(shop::install) else { return };
    let (manager, paired, plain) = (&machines[0], &machines[1], &machines[2]);
    manager.start_skepd(&[]);
    manager.init();
    paired.start_skepd(&[]);
    paired.join(manager, "worker");
    let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]).unwrap();
    let addr = manager.host().addr().to_string();
    plain.engine_docker(&["swarm", "join", "--token", &token, &addr]).unwrap();
    for (name, place, socket) in [
        ("agent", "--mode=global".to_owned(), ENGINE_SOCKET),
        ("direct", format!("--constraint=node.hostname=={}", paired.host().name()), SKEP_SOCKET),
    ] {
        let (mount, mounts) =
            (format!("--mount=type=bind,src={socket},dst={ENGINE_SOCKET}"), curl::mounts());
        let mut create = vec!["service", "create", "--detach", "--name", name, &place, &mount];
        create.extend(mounts.iter().map(String::as_str).chain([IMAGE, "sleep", "600"]));
        manager.docker(&create).unwrap();
    }
    shop::deploy(manager, Machine::docker);
    manager.docker(&["service", "scale", "--detach", "shop_web=3"]).unwrap();
    shop::wait_for_routes(&machines[..1], 3);

    let agent = shop::wait_for_container(manager, "agent");
    assert_eq!(curl::status(manager, &agent, "/swarm").unwrap(), "200");
    for (worker, service) in [(plain, "agent"), (paired, "agent"), (paired, "direct")] {
        assert_eq!(shop::containers(worker, "shop_proxy"), [""; 0]);
        let container = shop::wait_for_container(worker, service);
        for path in ["/swarm", "/secrets"] {
            assert_eq!(curl::status(worker, &container, path).unwrap(), "503", "{service} {path}");
        }
    }

    let agent = shop::wait_for_container(paired, "agent");
    for (change, status) in [("promote", "200"), ("demote", "503")] {
        eventually(change, || manager.docker(&["node", change, paired.host().name()]));
        wait_for_output(status, || curl::status(paired, &agent, "/swarm"));
    }
}
