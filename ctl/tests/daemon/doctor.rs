//! `skep doctor` on real managers, while they are lost one after the other.

use std::{path::Path, process::Command};

use serde_json::Value;
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster},
    wait,
};

use crate::daemon::skepd::SKEP;

/// The ids of the findings of these severities, and the exit code.
fn doctor(manager: &Skepd, severities: &[&str]) -> (Vec<String>, Option<i32>) {
    let output = Command::new(SKEP)
        .args(["doctor", "--format", "json", "--docker-socket", "/nowhere"])
        .env_clear()
        .env("SKEP_SOCKET", manager.control())
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let rows = printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let asked = rows.filter(|row| severities.iter().any(|severity| row["Severity"] == *severity));
    let ids = asked.map(|row| row["ID"].as_str().unwrap().to_owned());
    (ids.collect(), output.status.code())
}

/// Waits until there are exactly these problems. Others find out a moment later that a manager is
/// gone.
async fn problems_become(manager: &Skepd, expected: &[&str]) {
    let settled = wait::until("the problems to be found", SETTLE_LIMIT, async || {
        match doctor(manager, &["problem"]) {
            (ids, Some(4)) if ids == expected => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    settled.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_managers_are_found_with_and_without_a_quorum() {
    let skepd = Path::new(SKEP).with_file_name("skepd");
    let mut cluster = SkepdCluster::form(&skepd, 3).await.unwrap();
    let (problems, code) = doctor(&cluster.managers[0], &["problem"]);
    assert_eq!((problems, code), (vec![], Some(0)));
    let (fine, _) = doctor(&cluster.managers[0], &["fine"]);
    for id in ["quorum-margin", "ports", "clock-difference", "root-certificate", "manager-versions"]
    {
        assert!(fine.iter().any(|found| found == id), "{id}: {fine:?}");
    }

    cluster.managers[2].kill();
    problems_become(&cluster.managers[0], &["manager-unreachable"]).await;
    cluster.managers[1].kill();
    let lost = ["quorum-lost", "manager-unreachable", "manager-unreachable"];
    problems_become(&cluster.managers[0], &lost).await;
}
