//! The engine and `skepd` restart independently.

use super::machine::{IMAGE, Machine, wait_for_output};

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_runs_tasks_after_restarts_of_both_daemons() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.stop_skepd();
    machine.start_skepd(&[]);
    machine.restart_engine();
    machine.docker(&["service", "create", "--detach", IMAGE, "sleep", "600"]).unwrap();
    wait_for_output("1/1", || machine.docker(&["service", "ls", "--format", "{{.Replicas}}"]));
}
