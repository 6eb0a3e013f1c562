//! A machine that starts with a copy of a worker's disk.

use std::process::Command;

use skep_testkit::command::run;

use super::machine::{ENGINE_SOCKET, IMAGE, Machine};

/// Gives the clone the node and the volumes of the original, which keeps running.
fn start_clone(original: &Machine, clone: &Machine) {
    clone.host().stop().unwrap();
    for folder in ["skep", "docker/swarm", "docker/volumes"] {
        let [from, to] = [original, clone].map(|machine| machine.host().lib_dir().join(folder));
        run(Command::new("cp").arg("-aT").arg(from).arg(to)).unwrap();
    }
    clone.start_skepd(&[]);
    clone.host().start().unwrap();
    clone.host().wait_until_up().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clone_of_a_worker_gets_no_task_and_becomes_a_new_node_as_advised() {
    let Some(machines) = Machine::start(3).await else { return };
    let [manager, original, clone] = &machines[..] else { unreachable!() };
    manager.start_skepd(&[]);
    manager.init();
    original.start_skepd(&[]);
    original.join(manager, "worker");
    manager.sh(&format!(
        "skep service create --detach --no-resolve-image --name db --constraint node.role==worker \
         --restart-delay 0s --mount source=data,target=/data --stop-signal KILL {IMAGE} sleep 9999"
    ));
    manager.sh_until("skep exec db sh -c 'echo old >/data/rows; cat /data/rows'", "old");
    manager.sh_until("skep volume pin data && echo pinned", "pinned");
    let containers = |machine: &Machine| machine.engine_docker(&["ps", "--quiet"]).unwrap();
    let container = containers(original);

    start_clone(original, clone);
    manager.sh("skep exec db sh -c 'echo new >/data/rows'");
    let found = manager.sh_until("skep doctor", "node-clone");
    assert!(found.contains(&clone.host().addr().to_string()), "{found}");
    let status = clone.sh_until("skep status", "this machine is a clone");
    clone.refuses(&format!("skep swarm set-address {}", clone.host().addr()), 1, "is a clone");
    assert_eq!(containers(original), container);

    // The clone would start the database on its old rows.
    original.restart_engine();
    manager.sh_until("skep exec db cat /data/rows", "new");
    assert_eq!(containers(clone), "");

    // A copied disk also has the stopped containers of the original's tasks.
    clone.engine_docker(&["create", "--volume", "data:/data", IMAGE, "true"]).unwrap();
    let container = containers(original);
    let is_command = |line: &&str| line.starts_with("skep ") || line.starts_with("docker ");
    for command in status.lines().map(str::trim).filter(is_command) {
        clone.sh(&format!("DOCKER_HOST=unix://{ENGINE_SOCKET} {command}"));
    }
    clone.join(manager, "worker");
    manager.sh_until("skep node ls --format '{{.Status}}' | grep -c Ready", "3");
    assert_eq!(clone.engine_docker(&["volume", "ls", "--quiet"]).unwrap(), "");
    assert_eq!(containers(original), container);
}
