//! A day's work in a real browser, on real engines.

use std::path::Path;

use skep_testkit::{
    dashboard_process::Dashboard,
    requirements::{missing_programs, skipped},
};

use super::{
    machine::{IMAGE, Machine},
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
