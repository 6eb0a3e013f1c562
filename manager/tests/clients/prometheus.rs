//! Prometheus finds the nodes, services and tasks of the swarm, with only the role `discovery`.

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
};

use serde_json::Value;
use skep_testkit::{command::run, wait};
use tokio::task::block_in_place;

use crate::clients::machine::{ENGINE_LIMIT, Machine};

/// Keeps targets apart that have the same address.
const RELABEL: &str =
    "relabel_configs: [{ source_labels: [__meta_dockerswarm_node_id], target_label: node }]";
/// Its port, in the network namespace of the engine.
const PORT: u16 = 9090;

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_finds_nodes_services_and_tasks() {
    let Some(machine) = Machine::start(&["prometheus", "curl"]).await else { return };
    let image = block_in_place(|| machine.engine().import_busybox("busybox")).unwrap();
    machine.init();
    machine.docker(&["network", "create", "--driver", "overlay", "back"]).unwrap();
    let create = ["service", "create", "--detach", "--no-resolve-image", "--network", "back"];
    let service = ["--name", "app", "--label", "team=blue", &image, "sleep", "1000000"];
    machine.docker(&[&create[..], &service[..]].concat()).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("prometheus.yml");
    let job = |role: &str| {
        format!(
            "- job_name: {role}\n  dockerswarm_sd_configs:\n  \
             - {{ host: '{}', role: {role}, refresh_interval: 1s }}\n  {RELABEL}\n",
            machine.docker_host().replace("docker.sock", "docker-discovery.sock")
        )
    };
    let jobs: String = ["nodes", "services", "tasks"].map(job).concat();
    fs::write(&config, format!("scrape_configs:\n{jobs}")).unwrap();
    let mut prometheus = machine.engine().network().command("prometheus");
    prometheus
        .arg(format!("--config.file={}", config.display()))
        .arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()))
        .arg(format!("--web.listen-address=0.0.0.0:{PORT}"))
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // At the latest, the process ends together with the engine's namespace.
    let mut prometheus = prometheus.spawn().unwrap();

    let url = format!("http://{}:{PORT}/api/v1/targets", machine.engine().addr());
    let name = machine.engine().name();
    let expected = [
        format!("nodes {name} manager active"),
        "services app blue".to_owned(),
        format!("tasks app {name} running"),
    ];
    let found = wait::until("Prometheus to find all", ENGINE_LIMIT, async || {
        let answer = block_in_place(|| run(Command::new("curl").args(["-sSf", &url])));
        let answer: Value = serde_json::from_str(&answer.map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())?;
        let targets = answer["data"]["activeTargets"].as_array().cloned().unwrap_or_default();
        let found: BTreeSet<String> = targets.iter().map(described).collect();
        if found.iter().eq(BTreeSet::from(expected.clone()).iter()) {
            Ok(())
        } else {
            Err(format!("{found:#?}"))
        }
    });
    let found = found.await;
    prometheus.kill().unwrap();
    prometheus.wait().unwrap();
    found.unwrap();
}

/// Describes a target by the labels that distinguish it from other targets of its role.
fn described(target: &Value) -> String {
    let labels = &target["discoveredLabels"];
    let label = |name: &str| labels[format!("__meta_dockerswarm_{name}")].as_str().unwrap_or("?");
    let role = labels["job"].as_str().unwrap_or_default();
    let names: &[&str] = match role {
        "nodes" => &["node_hostname", "node_role", "node_availability"],
        "services" => &["service_name", "service_label_team"],
        _ => &["service_name", "node_hostname", "task_state"],
    };
    let values: Vec<&str> = names.iter().map(|name| label(name)).collect();
    format!("{role} {}", values.join(" "))
}
