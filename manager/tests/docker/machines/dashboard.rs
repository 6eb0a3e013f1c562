//! A day's work, and a reboot, in a real browser, on real engines.

use std::path::Path;

use skep_testkit::{
    dashboard_process::Dashboard,
    requirements::{missing_programs, skipped},
};

use super::{
    machine::{IMAGE, Machine, eventually},
    volumes::form_swarm,
};
use crate::docker::services::command::program;

#[tokio::test(flavor = "multi_thread")]
async fn daily_work_needs_no_command_line() {
    if skipped(missing_programs("restores in a browser", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    form_swarm(&machines);
    let repository = machines[0].host().lib_dir().join("repository");
    let access = format!("--password-file password {}", repository.display());
    machines[0].sh(&format!("echo secret > password; skep backup repository add {access}"));
    let socket = machines[0].host().run_dir().join("skep/control.sock");
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let started = Dashboard::with_script(&program(), &socket, cache, "daily.js").unwrap();
    let Some((_dashboard, mut script)) = started else { return };
    script
        .env("IMAGE", IMAGE)
        .env("FIRST", machines[0].host().name())
        .env("SECOND", machines[1].host().name());
    let used = tokio::task::block_in_place(|| script.output()).unwrap();
    assert!(used.status.success(), "{}", String::from_utf8_lossy(&used.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reboot_that_waits_says_why_on_the_page_of_its_node_and_is_cancelled_there() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let systemctl_calls = machine.start_skepd_as_unit();
    machine.init();
    machine.sh(&format!(
        "skep service create -d --name report --mode replicated-job {IMAGE} sleep 999"
    ));
    let state = ["service", "ps", "--format={{.CurrentState}}", "report"];
    eventually("the job to run", || {
        machine.skep(&state).ok().filter(|text| text.starts_with("Running")).ok_or("not yet")
    });
    eventually("the machine's report", || machine.skep(&["node", "reboot", "--dry-run", "self"]));

    let socket = machine.host().run_dir().join("skep/control.sock");
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let started = Dashboard::with_script(&program(), &socket, cache, "reboot.js").unwrap();
    let Some((_dashboard, mut script)) = started else { return };
    script.env("NODE", machine.host().name());
    let used = tokio::task::block_in_place(|| script.output()).unwrap();

    assert!(used.status.success(), "{}", String::from_utf8_lossy(&used.stderr));
    assert!(!std::fs::read_to_string(systemctl_calls).unwrap().contains("reboot"));
    assert!(machine.skep(&state).unwrap().starts_with("Running"));
}
