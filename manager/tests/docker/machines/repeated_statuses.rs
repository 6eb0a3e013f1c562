//! Tests which task statuses an engine sends again during a stop, a restart and a prune. Simulated
//! workers do the same, and the stored timestamps do not change.

use std::{collections::BTreeSet, fs};

use super::machine::{IMAGE, Machine, eventually, wait_for_output};

/// The number of different times with which the engine has reported this state of the task.
fn times(machine: &Machine, task: &str, state: &str) -> usize {
    let log = fs::read_to_string(machine.skepd_log()).unwrap();
    let reports = log.lines().filter(|line| line.contains(task) && line.contains(state));
    BTreeSet::from_iter(reports.filter_map(|line| Some(line.split_once(" time=")?.1))).len()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_engine_repeats_statuses_with_new_times_and_the_stored_ones_stay() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    // Without access to containers, skepd leaves each stop to the engine.
    machine.start_skepd(&[
        "--log-level=info,skep_dispatcher::service=trace",
        "--container-access=none",
    ]);
    machine.init();
    let skep = |words: &str| machine.skep(&Vec::from_iter(words.split(' ')));
    let running_task = |other_than: &str| {
        eventually("a new task", || {
            let listed = skep("service ps --quiet --no-trunc --filter state=running web").unwrap();
            Some(listed).filter(|id| id.len() == 25 && id != other_than).ok_or("none runs")
        })
    };
    let status = |task: &str| {
        skep(&format!(
            "task inspect --format {{{{.Status.State}}}}/{{{{.Status.Timestamp}}}} {task}"
        ))
    };
    let options = "--detach --name web --stop-grace-period 3s --restart-delay 1ms";
    skep(&format!("service create {options} --no-resolve-image {IMAGE} sleep 600")).unwrap();
    let first = running_task("");
    let started = status(&first).unwrap();

    // The process ignores SIGTERM.
    skep("service update --detach --force web").unwrap();
    let state = format!("task inspect --format {{{{.Status.State}}}} {first}");
    eventually("the end of the task", || {
        let now = status(&first).unwrap();
        assert!(!now.starts_with("running") || now == started, "{now} after {started}");
        skep(&state).ok().filter(|state| state == "shutdown").ok_or(now)
    });
    assert!(times(machine, &first, "RUNNING") > 1);
    let (second, stopped) = (running_task(&first), status(&first).unwrap());

    let before = times(machine, &first, "SHUTDOWN");
    machine.restart_engine();
    let third = running_task(&second);
    eventually("the repeated status", || {
        (times(machine, &first, "SHUTDOWN") > before).then_some(()).ok_or("there is none")
    });
    assert_eq!(status(&first).unwrap(), stopped);

    // Without its container, a task is reported with the time that it had.
    let before = times(machine, &first, "SHUTDOWN");
    machine.engine_docker(&["container", "prune", "--force"]).unwrap();
    machine.restart_engine();
    running_task(&third);
    wait_for_output(&stopped, || status(&first));
    assert_eq!(times(machine, &first, "SHUTDOWN"), before);
}
