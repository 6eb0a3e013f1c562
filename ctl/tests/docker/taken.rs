//! Tests that a client's request is converted to the same message as by the engine, or is refused
//! with the engine's error text.

use http_body_util::{BodyExt as _, Full};
use hyper::{Request, body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use skep_docker_json::{self as shapes, json::read};
use skep_proto::swarmkit::{
    GetNetworkRequest, GetServiceRequest, NetworkSpec, ServiceSpec, control_client::ControlClient,
};
use skep_testkit::docker_hosts::{DockerHost, IS_NEWER_ENGINE};
use tokio::net::UnixStream;
use tonic::transport::Channel;

/// Templates of tasks, and what stands beside them.
const TAKEN: &[(&str, &str)] = &[
    (r#"{"ContainerSpec": {"Image": "a"}}"#, ""),
    (
        r#"{"containerspec": {"IMAGE": "a", "Args": null, "Env": [null, "A=1"]}}"#,
        r#", "mode": {"replicated": {"replicas": 0}}"#,
    ),
    (
        r#"{"ContainerSpec": {"Image": "a", "Healthcheck": {"Test": ["NONE"]}, "DNSConfig": {}, "Privileges": {}}}"#,
        r#", "UpdateConfig": {}, "RollbackConfig": {"Parallelism": 2, "Monitor": 1500000000}, "EndpointSpec": {}"#,
    ),
    (
        r#"{"ContainerSpec": {"Image": "a", "Mounts": [
            {"Target": "/a", "Source": "/a", "BindOptions": {}},
            {"Type": "bind", "Target": "/b", "Source": "/b", "BindOptions": {"NonRecursive": true}},
            {"Type": "VOLUME", "Target": "/c", "VolumeOptions": {"DriverConfig": {}}},
            {"Type": "tmpfs", "Target": "/d", "TmpfsOptions": {}}
        ]}, "Resources": {}, "RestartPolicy": {}, "Placement": {"Preferences": [{}]}, "Unknown": 1}"#,
        r#", "Mode": {"Global": {}}"#,
    ),
    (
        r#"{"ContainerSpec": {"Image": "a"}, "Resources": {"Limits": {"Pids": 5}}, "Runtime": "container"}"#,
        r#", "Mode": {"ReplicatedJob": {"MaxConcurrent": 3}}"#,
    ),
];

const REFUSED: &[(&str, &str)] = &[
    (r#"{"ContainerSpec": {"Image": 1}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Env": "A=1"}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Mounts": {}}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Labels": []}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Labels": {"a": 1}}}"#, ""),
    (r#"{"ContainerSpec": []}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "Mode": {"Replicated": {"Replicas": "3"}}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "Mode": {"Replicated": {"Replicas": -1}}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "Mode": {"Replicated": {"Replicas": 1.5}}"#),
    (
        r#"{"ContainerSpec": {"Image": "a"}}"#,
        r#", "EndpointSpec": {"Ports": [{"TargetPort": 4294967296}]}"#,
    ),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "Labels": {"a" 1}"#),
    (r#"{"ContainerSpec": {"Image": "a"},}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a"#, ""),
    ("[1 2]", ""),
    ("{}", ""),
    (r#"{"Runtime": "attachment"}"#, ""),
    (r#"{"Runtime": "plugin", "PluginSpec": {"name": "p"}}"#, r#", "Mode": {"Replicated": {}}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "Mode": {"Global": {}, "Replicated": {}}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "EndpointSpec": {"Mode": "x"}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "UpdateConfig": {"FailureAction": "x"}"#),
    (r#"{"ContainerSpec": {"Image": "a"}}"#, r#", "UpdateConfig": {"Order": "x"}"#),
    (r#"{"ContainerSpec": {"Image": "a"}, "RestartPolicy": {"Condition": "x"}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Mounts": [{"Type": "x"}]}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Mounts": [{"BindOptions": {"Propagation": "x"}}]}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Configs": [{"ConfigID": "c"}]}}"#, ""),
    (r#"{"ContainerSpec": {"Image": "a", "Privileges": {"CredentialSpec": {}}}}"#, ""),
    (
        r#"{"ContainerSpec": {"Image": "a", "Privileges": {"CredentialSpec": {"File": "f", "Config": "c"}}}}"#,
        "",
    ),
];

/// Networks in all that clients say of them.
const NETWORKS: &[&str] = &[
    r#""Driver": "overlay", "CheckDuplicate": true, "IPAM": null, "Labels": null, "Options": {}"#,
    r#""Driver": "overlay", "Attachable": true, "Internal": true, "Labels": {"a": "b"}, "IPAM": {"Config": [
        {"Subnet": "10.96.0.0/24", "Gateway": "10.96.0.1", "IPRange": "10.96.0.128/25"}
    ]}"#,
];

/// Asks the engine to create an object, and gives what it answers.
async fn created(engine: &DockerHost, kind: &str, body: String) -> Value {
    let stream = UnixStream::connect(engine.socket()).await.unwrap();
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = Request::post(format!("/v1.41/{kind}/create"))
        .header("Host", "docker")
        .header("Content-Type", "application/json")
        .body(Full::new(Bytes::from(body)));
    let response = sender.send_request(request.unwrap()).await.unwrap();
    let answer = response.into_body().collect().await.unwrap().to_bytes();
    drop(sender);
    connection.await.unwrap().unwrap();
    serde_json::from_slice(&answer).unwrap()
}

fn taken(body: &str) -> Result<ServiceSpec, String> {
    let mut spec: shapes::ServiceSpec = read(body.as_bytes()).map_err(|error| error.to_string())?;
    spec.for_version(41);
    spec.try_into().map_err(|error: shapes::SpecError| error.to_string())
}

/// Newer engines store some empty values differently, and have other words for invalid JSON.
fn is_equivalent(own: &Result<ServiceSpec, String>, theirs: &Result<ServiceSpec, String>) -> bool {
    match (own, theirs) {
        (Ok(own), Ok(theirs)) => {
            shapes::ServiceSpec::from(own) == shapes::ServiceSpec::from(theirs)
        }
        (Err(_), Err(theirs)) => theirs.starts_with("invalid JSON: "),
        _ => false,
    }
}

/// Returns the requests that Skep converts to another message than the engine, or refuses with
/// another text.
pub async fn differences(engine: &DockerHost, control: &ControlClient<Channel>) -> Vec<String> {
    let mut different = Vec::new();
    for (number, (template, more)) in TAKEN.iter().chain(REFUSED).enumerate() {
        let body = format!(r#"{{"Name": "taken{number}", "TaskTemplate": {template}{more}}}"#);
        let own = taken(&body);
        let answer = created(engine, "services", body.clone()).await;
        let theirs = match answer["ID"].as_str() {
            Some(id) => {
                let request = GetServiceRequest { service_id: id.into(), insert_defaults: false };
                let reply = control.clone().get_service(request).await.unwrap().into_inner();
                Ok(reply.service.and_then(|service| service.spec).unwrap())
            }
            None => Err(answer["message"].as_str().unwrap_or_default().to_owned()),
        };
        if own != theirs && !(*IS_NEWER_ENGINE && is_equivalent(&own, &theirs)) {
            different.push(format!("{body}\n- {theirs:?}\n+ {own:?}"));
        }
    }

    for (number, network) in NETWORKS.iter().enumerate() {
        let body = format!(r#"{{"Name": "taken{number}", {network}}}"#);
        let own: NetworkSpec = read::<shapes::NetworkCreate>(body.as_bytes()).unwrap().into();
        let answer = created(engine, "networks", body.clone()).await;
        let network_id = answer["Id"].as_str().unwrap().to_owned();
        let request = GetNetworkRequest { network_id, ..Default::default() };
        let reply = control.clone().get_network(request).await.unwrap().into_inner();
        let theirs = reply.network.and_then(|network| network.spec).unwrap();
        if own != theirs {
            different.push(format!("{body}\n- {theirs:?}\n+ {own:?}"));
        }
    }

    different
}
