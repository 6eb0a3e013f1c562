//! Cluster volumes in Docker's API. Creating and deleting them needs no engine that knows CSI.

use serde_json::{Value, json};
use skep_testkit::{command, docker_hosts::IS_NEWER_ENGINE};
use tokio::task::block_in_place;

use super::{super::machine::SKEP_SOCKET, *};

fn request(machine: &Machine, method: &str, path: &str, body: Value) -> Value {
    let mut curl = machine.host().command("curl");
    curl.args(["--globoff", "--unix-socket", SKEP_SOCKET, "-X", method]);
    curl.args(["--json", &body.to_string(), &format!("http://localhost/v1.42/volumes{path}")]);
    serde_json::from_str(&block_in_place(|| command::run(&mut curl)).unwrap()).unwrap_or_default()
}

fn create(machine: &Machine, name: &str, driver: &str) -> Value {
    let spec = json!({ "AccessMode": { "MountVolume": { "FsType": "xfs" } }, "CapacityRange": {} });
    request(
        machine,
        "POST",
        "/create",
        json!({ "Name": name, "Driver": driver, "ClusterVolumeSpec": spec }),
    )
}

fn names(machine: &Machine, filters: Value) -> Vec<Value> {
    let list = request(machine, "GET", &format!("?filters={filters}"), json!({}));
    list["Volumes"].as_array().unwrap().iter().map(|volume| volume["Name"].clone()).collect()
}

fn refuses_old_manager(manager: &Machine, old: &Machine) {
    old.join_engine(manager, &run(manager, Machine::docker, "swarm join-token -q worker"));
    let promote = format!("node promote {}", old.host().name());
    wait_for_text(manager, Machine::docker, &promote, "cannot store cluster volumes");
    run(old, Machine::engine_docker, "swarm leave");
    let token = run(manager, Machine::docker, "swarm join-token -q manager");
    let join = format!("swarm join --token={token} {}", manager.host().addr());
    wait_for_text(old, Machine::engine_docker, &join, "cannot store cluster volumes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_created_listed_updated_and_deleted() {
    let Some((machines, storage)) = start(2, &[("csi", plugin::CSI)]).await else { return };
    let machine = &*machines[0];
    machine.start_skepd(&[]);
    machine.init();
    run(machine, Machine::docker, "volume create local");
    assert_eq!(create(machine, "data", "csi")["Driver"], "csi:latest");
    wait_for_text(machine, Machine::skep, "volume ls", "cluster volume, available");
    assert_eq!(storage.state().disks["id-data"].request.capacity_range, None);
    assert_eq!(names(machine, json!({})), ["local", "data"]);
    assert_eq!(names(machine, json!({ "dangling": ["true"] })), ["local"]);

    let volume = &request(machine, "GET", "/data", json!({}))["ClusterVolume"];
    assert_eq!(volume["Info"]["VolumeID"], "id-data");
    let path = format!("/data?version={}", volume["Version"]["Index"]);
    request(machine, "PUT", &path, json!({ "Spec": { "Availability": "pause" } }));
    wait_for_text(machine, Machine::skep, "volume ls", "cluster volume, paused");
    if !*IS_NEWER_ENGINE {
        refuses_old_manager(machine, &machines[1]);
    }
    request(machine, "DELETE", "/data", json!({}));
    eventually("the deletion", || {
        (names(machine, json!({})) == ["local"]).then_some(()).ok_or("it is listed")
    });
    assert!(storage.state().disks.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_and_unsupported_plugins_are_named() {
    let Some((machines, _)) = start(1, &[]).await else { return };
    let machine = &*machines[0];
    machine.start_skepd(&[]);
    machine.init();
    create(machine, "data", "csi");
    create_db(machine, Machine::skep, "--mount=type=cluster,source=data,target=/data");
    wait_for_text(machine, Machine::skep, "service explain db", "not installed on the leader");
    let mut doctor = machine.host().command(crate::docker::services::command::program());
    let found = String::from_utf8(doctor.arg("doctor").output().unwrap().stdout).unwrap();
    assert!(found.contains("plugin csi is in use, and not enabled on"), "{found}");
    assert!(found.contains("cluster volume data is stuck"), "{found}");
    wait_for_text(machine, Machine::skep, "network create --driver=weave net", "is not supported");
}
