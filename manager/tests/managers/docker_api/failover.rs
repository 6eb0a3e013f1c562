//! `docker` goes on while the leader is killed.

use std::{
    io::Write as _,
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_testkit::{
    requirements::{missing, skipped},
    skepd_process::{PROCESS_LIMIT, SETTLE_LIMIT, Skepd},
};
use tokio::task::{JoinHandle, spawn_blocking};

use super::client::{ask, socket};
use crate::managers::support::cluster;

/// Services of the stack. Each takes several requests, so that the leader dies between them.
const STACK_SERVICES: usize = 12;

/// Runs `docker` with a manager, and writes `input`. No image is looked up in a registry.
fn docker(manager: &Skepd, arguments: &'static str, input: String) -> JoinHandle<Output> {
    let host = format!("unix://{}", socket(manager).display());
    spawn_blocking(move || {
        let mut child = Command::new("docker")
            .env("DOCKER_HOST", host)
            .args(arguments.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    })
}

/// A file for `docker stack deploy`.
fn stack() -> String {
    let mut text = "version: '3.8'\nservices:\n".to_owned();
    for number in 0..STACK_SERVICES {
        text += &format!("  s{number}:\n    image: 'sim:run'\n    deploy: {{replicas: 2}}\n");
    }
    text
}

/// The names of all services.
async fn services(manager: &Skepd) -> Vec<String> {
    let (_, text) = ask(manager, "GET", "/services", "").await;
    let all: Vec<Value> = serde_json::from_str(&text).unwrap_or_default();
    all.iter().map(|service| service["Spec"]["Name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_creates_services_while_the_leader_is_killed() {
    if skipped(missing("clients of Docker's API", &["docker"])) {
        return;
    }
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let other = (leader + 1) % 3;
    let token = cluster.managers[other].keys().await.unwrap().worker_join_token;
    let addrs = cluster.managers.iter().map(|manager| manager.addr().to_string()).collect();
    let fleet = Fleet::join(FleetOptions::new(addrs, token.parse().unwrap()), 2).await.unwrap();
    fleet.wait_until_registered(PROCESS_LIMIT).await.unwrap();

    let manager = &cluster.managers[other];
    let running = [
        docker(manager, "service create --no-resolve-image --name web sim:run", String::new()),
        docker(manager, "stack deploy --resolve-image never --compose-file - shop", stack()),
    ];
    manager
        .wait_for("the first services", SETTLE_LIMIT, async |manager| {
            let found = services(manager).await;
            if found.len() > 2 { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await
        .unwrap();
    cluster.managers[leader].kill();

    for running in running {
        let output = running.await.unwrap();
        let text = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
    }
    let mut found = services(&cluster.managers[other]).await;
    found.sort_unstable();
    let mut expected: Vec<_> = (0..STACK_SERVICES).map(|n| format!("shop_s{n}")).collect();
    expected.push("web".into());
    expected.sort_unstable();
    assert_eq!(found, expected);
}
