//! A sticky service finds its data after each event that moves an ordinary one.

use tokio::task::block_in_place;

use super::{
    machine::{IMAGE, Machine, eventually, wait_for_output},
    shop::{containers, wait_for_container},
};

/// Each task adds a line to its volume.
const STACK: &str = "
services:
  db:
    image: IMAGE
    command: [sh, -c, 'echo started >> /data/log; exec sleep 3600']
    stop_signal: SIGKILL
    volumes: [data:/data]
    deploy:
      labels: { skep.sticky: 'true' }
      restart_policy: { delay: 100ms }
volumes:
  data:
";

/// Waits until the task on the machine finds the lines of this many starts.
#[track_caller]
fn wait_for_starts(machine: &Machine, starts: usize) {
    wait_for_output(&starts.to_string(), || {
        let container = wait_for_container(machine, "app_db");
        machine.engine_docker(&["exec", &container, "grep", "-c", "started", "/data/log"])
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sticky_service_finds_its_data_until_it_is_released() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    let (manager_name, worker_name) = (manager.host().name(), worker.host().name());
    let docker = |arguments: &[&str]| manager.docker(arguments).unwrap();
    let skep = |arguments: &[&str]| manager.skep(arguments).unwrap();
    let deploy = || {
        eventually("the deploy", || {
            manager.docker(&[
                "stack",
                "deploy",
                "--resolve-image=never",
                "-c",
                "/var/lib/app.yml",
                "app",
            ])
        })
    };
    let wait_until_waiting = || {
        eventually("the reason", || match skep(&["service", "explain", "app_db"]) {
            text if text
                .contains(&format!("waiting for node {worker_name}, which has its data")) =>
            {
                Ok(())
            }
            text => Err(text),
        });
        assert_eq!(containers(manager, "app_db"), [""; 0]);
    };
    manager.start_skepd(&[]);
    manager.init();
    worker.join_engine(manager, &docker(&["swarm", "join-token", "--quiet", "worker"]));
    std::fs::write(manager.host().lib_dir().join("app.yml"), STACK.replace("IMAGE", IMAGE))
        .unwrap();

    // From then on, the scheduler prefers the empty manager.
    docker(&["node", "update", "--availability=pause", manager_name]);
    deploy();
    wait_for_starts(worker, 1);
    let pinned = format!("--constraint=node.hostname=={worker_name}");
    docker(&[
        "service",
        "create",
        "--detach",
        "--name=load",
        "--stop-signal=SIGKILL",
        &pinned,
        IMAGE,
        "sleep",
        "3600",
    ]);
    docker(&["node", "update", "--availability=active", manager_name]);

    worker.engine_docker(&["kill", &wait_for_container(worker, "app_db")]).unwrap();
    wait_for_starts(worker, 2);
    skep(&["service", "update", "--detach", "--env-add=VERSION=2", "app_db"]);
    wait_for_starts(worker, 3);
    skep(&["service", "scale", "--detach", "app_db=0"]);
    wait_for_output("", || manager.skep(&["service", "ps", "--quiet", "app_db"]));
    skep(&["service", "scale", "--detach", "app_db=1"]);
    wait_for_starts(worker, 4);
    skep(&["stack", "rm", "app"]);
    deploy();
    wait_for_starts(worker, 5);

    docker(&["node", "update", "--availability=drain", worker_name]);
    wait_until_waiting();
    skep(&["node", "activate", worker_name]);
    wait_for_starts(worker, 6);
    block_in_place(|| worker.host().stop()).unwrap();
    wait_until_waiting();
    block_in_place(|| worker.host().start().and_then(|()| worker.host().wait_until_up())).unwrap();
    wait_for_starts(worker, 7);

    docker(&["node", "update", "--availability=drain", worker_name]);
    wait_until_waiting();
    assert_eq!(
        skep(&["service", "release", "app_db"]),
        format!("app_db.1 released from {worker_name}")
    );
    wait_for_starts(manager, 1);
}
