//! The workload: every kind of object that a takeover could lose or restart.

use std::{collections::BTreeMap, time::Duration};

use skep_testkit::{docker_hosts::DockerHost, wait};

use crate::docker::{
    services::spec::IMAGE,
    support::{ENGINE_LIMIT, docker},
};

/// Total number of containers of all services with this many engines.
pub fn containers_in_all(engines: usize) -> usize {
    WEB + STORE + JOB + PAUSED + engines
}

const WEB: usize = 8;
const STORE: usize = 5;
const JOB: usize = 2;
/// One of two tasks: the update of the other one failed.
const PAUSED: usize = 1;

/// Timeout for the start of the workload.
const START_LIMIT: Duration = Duration::from_secs(180);

const SLEEP: &[&str] = &[IMAGE, "sleep", "1000000"];

/// Creates the services and everything they use, and waits until they run.
pub async fn create(engines: &[DockerHost]) {
    let manager = &engines[0];
    let docker = |words: &[&str]| docker(manager, words).unwrap().trim().to_owned();
    for network in ["front", "back"] {
        docker(&[
            "network",
            "create",
            "--driver",
            "overlay",
            "--attachable",
            "--label",
            "kept=yes",
            network,
        ]);
    }
    docker(&["config", "create", "--label", "kind=settings", "settings", "/etc/os-release"]);
    docker(&["secret", "create", "password", "/etc/os-release"]);
    docker(&["node", "update", "--label-add", "zone=a", manager.name()]);

    let create = |options: &[&str], program: &[&str]| {
        // `sleep` ignores the signal to stop.
        let stop = ["--stop-grace-period", "0s"];
        let service = ["service", "create", "--detach", "--no-resolve-image"];
        docker(&[&service[..], &stop, options, program].concat())
    };
    let web = WEB.to_string();
    create(
        &[
            &["--name", "web", "--replicas", &web, "--network", "front", "--label", "tier=web"],
            &["--endpoint-mode", "dnsrr", "--secret", "password", "--config", "settings"][..],
            &["--env", "A=1", "--container-label", "c=1", "--update-delay", "1s"],
        ]
        .concat(),
        SLEEP,
    );
    let store = STORE.to_string();
    create(
        &["--name", "store", "--replicas", &store, "--network", "back", "--publish", "8080:80"],
        SLEEP,
    );
    let port = "published=8081,target=81,mode=host";
    create(&["--name", "agent", "--mode", "global", "--publish", port], SLEEP);
    let job = JOB.to_string();
    create(&["--name", "job", "--mode", "replicated-job", "--replicas", &job], SLEEP);
    create(&["--name", "done", "--mode", "replicated-job"], &[IMAGE, "true"]);
    create(
        &[
            "--name",
            "paused",
            "--replicas",
            "2",
            "--restart-condition",
            "none",
            "--update-monitor",
            "10s",
            // The second task must not be updated before the first one has failed.
            "--update-delay",
            "1h",
        ],
        SLEEP,
    );
    wait_running(engines, containers_in_all(engines.len()) + 1).await;

    docker(&["service", "update", "--detach", "--args", "false", "paused"]);
    wait::until("the update to be paused", ENGINE_LIMIT, async || {
        let state =
            docker(&["service", "inspect", "--format", "{{.UpdateStatus.State}}", "paused"]);
        if state == "paused" { Ok(()) } else { Err(state) }
    })
    .await
    .unwrap();
    wait_running(engines, containers_in_all(engines.len())).await;
}

async fn wait_running(engines: &[DockerHost], count: usize) {
    wait::until(&format!("{count} containers"), START_LIMIT, async || {
        let running = containers(engines);
        if running.len() == count {
            return Ok(());
        }
        let services = docker(&engines[0], &["service", "ls"]).unwrap();
        Err(format!("{} containers\n{services}\n{running:#?}", running.len()))
    })
    .await
    .unwrap();
}

/// All running containers: start time and process by ID.
pub fn containers(engines: &[DockerHost]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for engine in engines {
        let ids = docker(engine, &["ps", "--quiet", "--no-trunc"]).unwrap();
        if ids.is_empty() {
            continue;
        }
        let format = "{{.Id}} {{.Name}} {{.State.StartedAt}} {{.State.Pid}} {{.RestartCount}}";
        let inspect = ["inspect", "--format", format];
        let listed = docker(engine, &[&inspect[..], &ids.lines().collect::<Vec<_>>()].concat());
        found.extend(listed.unwrap().lines().map(|line| {
            let (id, rest) = line.split_once(' ').unwrap();
            (id.to_owned(), rest.to_owned())
        }));
    }
    found
}
