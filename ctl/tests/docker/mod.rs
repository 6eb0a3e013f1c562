//! Compares `skep … inspect` with `docker … inspect`: for objects with every field set that the
//! engine supports, both must print the same fields and values. Uses a stock engine in a network
//! namespace. Without root or an engine the test is skipped, or fails if `SKEP_TEST_REQUIRE_ALL` is
//! set.

mod exact;
mod gateway;
mod objects;
mod taken;

use std::{path::Path, process::Command, time::Duration};

use serde_json::Value;
use skep_ca::connect;
use skep_proto::swarmkit::control_client::ControlClient;
use skep_testkit::{
    described::{Allowed, Described, differences, unused},
    docker_hosts::{DockerHost, DockerHosts, skipped},
    wait,
};
use tokio::task::block_in_place;

/// Timeout for the engine to complete a request.
const ENGINE_LIMIT: Duration = Duration::from_secs(60);

/// An engine with every property that a node can report.
const ENGINE: &[&str] = &[
    "--label",
    "zone=a",
    "--node-generic-resource",
    "gpu=2",
    "--node-generic-resource",
    "disk=d1",
    "--node-generic-resource",
    "disk=d2",
];

const fn allowed(path: &'static str, reason: &'static str) -> Allowed {
    Allowed { path, reason }
}

/// Allowed differences.
const ALLOWED: &[Allowed] = &[
    allowed(
        ".ContainerSpec.PidsLimit",
        "where it is stored; also among the limits, as Docker has it",
    ),
    allowed(".Spec.Runtime", "Docker says it of services, and not of their tasks"),
    allowed(".NetworksAttachments[0].Network.Name", "short for the one in the spec"),
    allowed(".NetworksAttachments[1].Network.Name", "short for the one in the spec"),
    allowed(".Status.AppliedAt", "when a manager took the state up"),
    allowed(".Status.AppliedBy", "which manager did"),
    allowed("network full.ID", "what every other object has"),
    allowed("network full.Version", "what every other object has"),
    allowed("network full.CreatedAt", "what every other object has"),
    allowed("network full.UpdatedAt", "what every other object has"),
    allowed("network full.EnableIPv4", "newer than the engine"),
    allowed("service small.Spec.EndpointSpec.Mode", "what holds where the spec says nothing"),
    allowed("service small.Endpoint.Spec.Mode", "what holds where the spec says nothing"),
    allowed("service job.Endpoint.Spec.Mode", "what holds where the spec says nothing"),
    allowed("cluster.TLSInfo.TrustRootDigest", "what join tokens carry"),
    allowed("cluster.Spec.TaskDefaults.LogDriver", "in Docker's API, but its engines leave it out"),
];

/// The output of a command as JSON.
fn printed(text: &str) -> Value {
    let value: Value = serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    // `inspect` prints a list with one element.
    match value {
        Value::Array(mut objects) if objects.len() == 1 => comparable(objects.remove(0)),
        value => comparable(value),
    }
}

/// Removes null values, and uses one format for zeros.
fn comparable(value: Value) -> Value {
    match value {
        Value::Number(number) => match number.as_f64() {
            Some(0.0) => 0.into(),
            _ => Value::Number(number),
        },
        Value::Object(fields) => {
            let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
            fields.map(|(name, value)| (name, comparable(value))).collect()
        }
        Value::Array(items) => items.into_iter().map(comparable).collect(),
        value => value,
    }
}

fn skep(socket: &Path, words: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
    let output = command
        .args(words)
        .env("SKEP_SOCKET", socket)
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .output()
        .unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The output of both for an object, taken while it did not change.
async fn both(engine: &DockerHost, socket: &Path, theirs: &[&str], ours: &[&str]) -> [Value; 2] {
    wait::until("an object that stays as it is", ENGINE_LIMIT, async || {
        let ask = || block_in_place(|| printed(&engine.docker(theirs).unwrap()));
        let before = ask();
        let own = block_in_place(|| printed(&skep(socket, ours)));
        if ask() == before { Ok([before, own]) } else { Err("it changes") }
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn inspect_shows_the_same_as_docker_inspect() {
    if skipped() {
        return;
    }
    let engines = block_in_place(|| DockerHosts::start_with(&[ENGINE])).unwrap();
    let engine = &engines.hosts()[0];
    let addr = engine.addr().to_string();
    let init = ["swarm", "init", "--advertise-addr", &addr, "--default-addr-pool", "10.90.0.0/16"];
    let image = block_in_place(|| {
        engine.docker(&init).unwrap();
        engine.import_busybox("skep-test:1").unwrap()
    });
    let channel = connect::unix_tls(&engine.control_socket());
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control.sock");
    let _gateway = gateway::serve(&socket, channel.clone());
    let control = ControlClient::new(channel);
    let found = objects::create(&control, &image).await;

    let (mut theirs, mut ours) = (Described::default(), Described::default());
    let mut add = |path: &str, [stock, skep]: [Value; 2]| {
        theirs.add_json(path, &stock);
        ours.add_json(path, &skep);
    };
    for (kind, name) in &found {
        let docker_inspect: &[&str] = match *kind {
            "task" => &["inspect", "--type=task", name],
            _ => &[kind, "inspect", name],
        };
        let printed = both(engine, &socket, docker_inspect, &[kind, "inspect", name]).await;
        add(&format!("{kind} {name}"), printed);
    }
    let cluster = ["info", "--format", "{{json .Swarm.Cluster}}"];
    add("cluster", both(engine, &socket, &cluster, &["swarm", "inspect"]).await);

    // One or the other leaves out empty values; a template treats both alike.
    let (theirs, ours) = (theirs.without_empty(), ours.without_empty());
    let differences = differences(&theirs, &ours, ALLOWED);
    assert!(differences.is_empty(), "- docker, + skep\n{}", differences.join("\n"));
    if !*skep_testkit::docker_hosts::IS_NEWER_ENGINE {
        assert_eq!(unused(&theirs, &ours, ALLOWED), Vec::<String>::new());
    }

    let different = exact::differences(engine, &control, &found).await;
    assert!(different.is_empty(), "- engine, + skep-engine-api\n{}", different.join("\n"));
    let different = taken::differences(engine, &control).await;
    assert!(different.is_empty(), "- engine, + skep-engine-api\n{}", different.join("\n"));
}
