//! `skep takeover check` against stock managers: it finds problems, changes nothing, and its advice
//! keeps containers running.

use std::{collections::BTreeMap, process::Command};

use serde_json::Value;
use skep_testkit::{
    docker_hosts::{DockerHost, DockerHosts},
    wait,
};
use tokio::task::block_in_place;

use crate::docker::{
    services::{command, spec::IMAGE},
    support::{ENGINE_LIMIT, docker, stock_swarm, swarm_info},
};

/// The findings by ID.
fn check(engine: &DockerHost) -> (Option<i32>, BTreeMap<String, Value>) {
    // The command runs in the engine's network, because it must check the ports of that machine.
    let mut command = engine.network().command(command::program());
    command
        .args(["takeover", "check", "--format", "json", "--state-dir", "/", "--swarm-socket"])
        .arg(engine.control_socket())
        .arg("--docker-socket")
        .arg(engine.socket());
    let output = block_in_place(|| command.output()).unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let finding = |line| -> (String, Value) {
        let finding: Value = serde_json::from_str(line).unwrap();
        (finding["ID"].as_str().unwrap().to_owned(), finding)
    };
    (output.status.code(), printed.lines().map(finding).collect())
}

/// All nodes and services with their versions, which every change increases.
fn state(engine: &DockerHost) -> String {
    let nodes = docker(engine, &["node", "ls", "--quiet"]).unwrap();
    let services = docker(engine, &["service", "ls", "--quiet"]).unwrap();
    let inspect = |kind, ids: &str| {
        let ids: Vec<&str> = ids.lines().collect();
        docker(engine, &[&[kind, "inspect"], &ids[..]].concat()).unwrap()
    };
    inspect("node", &nodes) + &inspect("service", &services)
}

/// The only container of each engine.
async fn containers(engines: &DockerHosts) -> Vec<String> {
    wait::until("a container on each engine", ENGINE_LIMIT, async || {
        let listed = engines.hosts().iter().map(|engine| {
            let ids =
                docker(engine, &["ps", "--quiet", "--no-trunc"]).map_err(|e| e.to_string())?;
            match ids.lines().collect::<Vec<_>>()[..] {
                [id] => Ok(id.to_owned()),
                _ => Err(format!("{}: {ids:?}", engine.name())),
            }
        });
        listed.collect::<Result<Vec<_>, String>>()
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn problems_are_found_and_fixed_without_replacing_a_container() {
    let Some(engines) = stock_swarm(2).await else { return };
    let [first, second] = engines.hosts() else { panic!("two were asked for") };
    for engine in engines.hosts() {
        block_in_place(|| engine.import_busybox(IMAGE)).unwrap();
    }
    let service = ["service", "create", "--detach", "--no-resolve-image", "--mode", "global"];
    let on_managers = ["--name", "db", "--constraint", "node.role == manager", IMAGE];
    docker(first, &[&service[..], &on_managers, &["sleep", "1000000"]].concat()).unwrap();
    let running = containers(&engines).await;

    let before = state(first);
    let (code, found) = check(first);
    assert_eq!(state(first), before, "it changes nothing");
    assert_eq!(code, Some(0), "{found:?}");
    let severity = |id: &str| found.get(id).map(|finding| finding["Severity"].as_str().unwrap());
    assert_eq!(severity("manager-constraint"), Some("note"), "{found:?}");
    assert_eq!(severity("quorum-margin"), Some("warns"), "{found:?}");
    assert_eq!(severity("swarm-port"), Some("warns"), "{found:?}");
    assert_eq!(severity("even-managers"), Some("note"), "{found:?}");
    // The first manager of a stock swarm issues its own certificate, so the managers have none
    // stored.
    assert_eq!(severity("node-certificate"), Some("unchecked"), "{found:?}");
    assert_eq!(found.len(), 5, "nothing else is in the way: {found:?}");

    // Run the commands as printed.
    for line in found["manager-constraint"]["Commands"].as_array().unwrap() {
        let mut shell = Command::new("sh");
        shell.args(["-c", line.as_str().unwrap()]);
        shell.env("DOCKER_HOST", format!("unix://{}", first.socket().display()));
        let output = block_in_place(|| shell.output()).unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    let (code, found) = check(first);
    assert_eq!(code, Some(0), "{found:?}");
    assert!(!found.contains_key("manager-constraint"), "{found:?}");

    // This step of a takeover would have moved the task.
    docker(first, &["node", "demote", second.name()]).unwrap();
    wait::until("the engine to be a worker", ENGINE_LIMIT, async || {
        let info = swarm_info(second);
        if info["ControlAvailable"] == false && info["LocalNodeState"] == "active" {
            Ok(())
        } else {
            Err(info.to_string())
        }
    })
    .await
    .unwrap();
    assert_eq!(containers(&engines).await, running, "the containers are the same");
    let tasks = docker(first, &["service", "ps", "--quiet", "db"]).unwrap();
    assert_eq!(tasks.lines().count(), 2, "no task was ever replaced: {tasks}");
}
