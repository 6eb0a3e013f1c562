//! Compares the real containers with those that Compose creates.

use serde_json::Value;
use skep_testkit::docker_hosts::skipped_before;

use super::Home;

/// Each service has one of the fields.
const SERVICES: [(&str, &str); 12] = [
    ("short", "devices: [/dev/zero, '/dev/full:/dev/other:r']"),
    ("long", "devices: [{source: /dev/zero, target: /dev/other, permissions: rw}]"),
    ("cdi", "devices: [example.org/gpu=0]"),
    ("rules", "device_cgroup_rules: ['c 188:* rmw']"),
    ("privileged", "privileged: true"),
    ("runtime", "runtime: io.containerd.runc.v2"),
    ("pid", "pid: host"),
    ("ipc", "ipc: host"),
    ("uts", "uts: host"),
    ("cgroup", "cgroup: host"),
    ("userns", "userns_mode: host"),
    ("on-host", "privileged: true, network_mode: host, init: true, cap_drop: [ALL], pids_limit: 2"),
];
/// These need a GPU to start.
const GPU_SERVICES: [(&str, &str); 4] = [
    ("all", "gpus: all"),
    ("some", "gpus: [{driver: nvidia, count: 2, options: {a: b}}]"),
    (
        "ids",
        "deploy: {resources: {reservations: {devices: [{device_ids: ['0'], capabilities: [gpu]}]}}}",
    ),
    (
        "any",
        "deploy: {resources: {reservations: {devices: [{driver: nvidia, capabilities: [gpu]}]}}}",
    ),
];
/// These differ for every task, or are the holder's work: the restarts, the network and the log.
const OF_TASK: [&str; 5] = ["AutoRemove", "RestartPolicy", "NetworkMode", "LogConfig", "Isolation"];

fn file(services: &[(&str, &str)]) -> String {
    services.iter().map(|(key, fields)| format!("\n  {key}: {{<<: *all, {fields}}}")).collect()
}

/// Drops the empty values, which clients write in different ways.
fn without_empty(value: &Value) -> Value {
    let is_set =
        |value: &Value| !["null", "false", "0", "\"\"", "[]", "{}"].contains(&&*value.to_string());
    match value {
        Value::Array(items) => items.iter().map(without_empty).collect(),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| (name, without_empty(value)));
            fields.filter(|(_, value)| is_set(value)).collect()
        }
        other => other.clone(),
    }
}

fn host_config(home: &Home, container: &str) -> Value {
    let printed = home.sh(&format!("docker inspect -f '{{{{json .HostConfig}}}}' {container}"));
    let mut config: Value = serde_json::from_str(&printed).unwrap();
    OF_TASK.iter().for_each(|name| config[name] = Value::Null);
    without_empty(&config)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_field_gives_the_host_config_that_it_gives_under_compose() {
    // Older engines have CDI turned off.
    if skipped_before(28, 2) {
        return;
    }
    let Some(home) = Home::start().await else { return };
    home.save(&(file(&SERVICES) + &file(&GPU_SERVICES)));
    home.sh("docker compose create");
    let of_compose = |(key, _): (&str, &str)| host_config(&home, &format!("home-{key}-1"));
    let (expected, gpus) = (SERVICES.map(of_compose), GPU_SERVICES.map(of_compose));
    home.sh("docker compose down");

    home.save(&file(&SERVICES));
    home.sh("skep up --quiet");
    for ((key, _), expected) in SERVICES.iter().zip(expected) {
        assert_eq!(host_config(&home, &home.real(key)), expected, "{key}");
    }
    home.sh("skep exec cdi test -c /dev/gpu0; skep exec short test -c /dev/other");
    home.sh("skep exec pid pidof dockerd; skep exec privileged mount -t tmpfs none /etc");

    // The engine removes a container that it cannot start, so the stored request is compared.
    home.save(&file(&GPU_SERVICES));
    home.0.refuses(&home.line("skep up --quiet --remove-orphans --yes"), 3, "device driver");
    for ((key, _), expected) in GPU_SERVICES.iter().zip(gpus) {
        let format = r#"{{index .Spec.TaskTemplate.ContainerSpec.Labels "skep.container"}}"#;
        let label = home.sh(&format!("skep service inspect --format '{format}' home_{key}"));
        let stored = without_empty(&serde_json::from_str(&label).unwrap());
        assert_eq!(stored["DeviceRequests"], expected["DeviceRequests"], "{key}");
    }
}
