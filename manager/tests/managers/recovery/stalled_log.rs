//! The reader of a daemon's standard error stalls.

use std::process::Command;

use skep_testkit::{
    command::run,
    skepd_process::{Skepd, SkepdOptions},
};

use super::start_through;
use crate::managers::support::{create_surely, names, skepd};

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_works_although_nobody_reads_its_log() {
    let folder = tempfile::tempdir().unwrap();
    let (script, pipe) = (folder.path().join("script"), folder.path().join("pipe"));
    run(Command::new("mkfifo").arg(&pipe)).unwrap();
    // A pipe holds 64 KiB.
    std::fs::write(
        &script,
        format!("exec 2<>{}; head -c 65536 /dev/zero >&2; exec \"$@\"", pipe.display()),
    )
    .unwrap();
    let mut options = SkepdOptions::new(skepd(), "manager-1");
    start_through(&mut options, &format!("sh {}", script.display()));
    let mut manager = Skepd::start(options).await.unwrap();
    manager.init().await.unwrap();
    create_surely(&manager, "written").await;
    assert_eq!(names(&manager).await.len(), 1);
    assert!(manager.stop().await.unwrap().success());
}
