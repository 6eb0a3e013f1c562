//! `--engine auto`, which the systemd unit sets.

use std::fs;

use super::machine::{Machine, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_joins_a_new_node_but_not_an_upgraded_one() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&["--engine=none"]);
    machine.skep(&["swarm", "init"]).unwrap();
    machine.stop_skepd();
    // Version 0.1 does not write this file.
    fs::remove_file(machine.host().lib_dir().join("skep/auto-engine")).unwrap();

    machine.start_skepd(&["--engine=auto"]);
    eventually("the decision about the engine", || {
        let log = fs::read_to_string(machine.skepd_log()).unwrap();
        if log.contains("stays out of the swarm") { Ok(()) } else { Err(log) }
    });
    let state = machine.engine_docker(&["info", "--format", "{{.Swarm.LocalNodeState}}"]);
    assert_eq!(state.unwrap(), "inactive");

    machine.skep(&["swarm", "leave", "--force"]).unwrap();
    machine.init();

    // A paired engine leaves with an upgraded node too.
    fs::remove_file(machine.host().lib_dir().join("skep/auto-engine")).unwrap();
    machine.skep(&["swarm", "leave", "--force"]).unwrap();
    let state = machine.engine_docker(&["info", "--format", "{{.Swarm.LocalNodeState}}"]);
    assert_eq!(state.unwrap(), "inactive");
}
