//! Each field and parameter of each request that changes the swarm reaches the manager, or is
//! refused. The list of them comes from Docker's own description of its API.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::Method;
use prost::Message as _;
use serde_json::{Value, json};
use skep_proto::{
    skep::DaemonState,
    swarmkit::{Node, NodeStatus, node_status::State},
};
use skep_testkit::requirements::skipped;

use super::{
    ask,
    description::{Description, VERSIONS, missing},
    manager::{Manager, Object},
    schema::fields,
};
use crate::server::Server;

/// These have no effect on a stock manager either.
const WITHOUT_EFFECT: &[&str] = &[
    // Names are always unique in a swarm.
    ".CheckDuplicate",
    // Only tasks have it.
    ".TaskTemplate.NetworkAttachmentSpec.ContainerID",
    // A mistake of the description: the field is called `Privileges`.
    ".TaskTemplate.PluginSpec.PluginPrivilege.Description",
    ".TaskTemplate.PluginSpec.PluginPrivilege.Name",
    ".TaskTemplate.PluginSpec.PluginPrivilege.Value",
];

/// The fields that the description lacks, most of them from later versions.
const NEWER: &str = r#"{
    "EnableIPv4": false, "Scope": "local", "ConfigOnly": true, "ConfigFrom": {"Network": "x"},
    "TaskTemplate": {
        "PluginSpec": {"Privileges": [{"Name": "x", "Description": "x", "Value": ["x"]}]},
        "Resources": {"SwapBytes": 7, "MemorySwappiness": 7},
        "ContainerSpec": {
            "OomScoreAdj": 7, "HealthCheck": {"StartInterval": 7},
            "Privileges": {
                "NoNewPrivileges": true, "AppArmor": {"Mode": "disabled"},
                "Seccomp": {"Mode": "custom", "Profile": "e30="}
            },
            "Mounts": [{
                "BindOptions": {
                    "CreateMountpoint": true, "ReadOnlyNonRecursive": true,
                    "ReadOnlyForceRecursive": true
                },
                "VolumeOptions": {"Subpath": "x"}, "TmpfsOptions": {"Options": [["exec"]]}
            }]
        }
    }
}"#;

/// Valid bodies, to which one field is added. A field must have an effect with one of them.
fn bases(path: &str) -> Vec<Value> {
    let service =
        |task: Value| json!({ "Name": "web", "Mode": { "Global": {} }, "TaskTemplate": task });
    let file = json!([{ "File": { "Name": "file" } }]);
    let ca = json!({ "CAConfig": { "ExternalCAs": [{ "Protocol": "cfssl" }] } });
    match path {
        "/swarm/init" | "/swarm/join" => {
            vec![json!({ "ListenAddr": "lo", "RemoteAddrs": ["manager"], "Spec": ca })]
        }
        "/swarm/update" => vec![ca],
        "/networks/create" => vec![json!({ "Name": "net", "Driver": "overlay" })],
        "/nodes/{id}/update" => vec![json!({ "Role": "worker", "Availability": "active" })],
        _ if path.starts_with("/services") => {
            let networks = json!([{ "Target": "id" }]);
            let container = json!({ "Image": "web", "Secrets": file, "Configs": file });
            vec![
                json!({ "Name": "web", "Networks": networks, "TaskTemplate": { "ContainerSpec": {} } }),
                service(json!({ "ContainerSpec": container, "Networks": networks })),
                service(json!({ "Runtime": "plugin", "PluginSpec": { "Name": "plugin" } })),
            ]
        }
        _ => vec![json!({})],
    }
}

/// A value in which every field of the schema is set, and none to its default.
fn filled(file: &Value, schema: &Value) -> Value {
    if let Some(reference) = schema["$ref"].as_str() {
        return filled(file, file.pointer(&reference[1..]).unwrap());
    }
    let mut object = json!({});
    for part in schema["allOf"].as_array().into_iter().flatten() {
        merge(&mut object, &filled(file, part));
    }
    for (name, field) in fields(&schema["properties"]) {
        object[name] = filled(file, field);
    }
    if schema["additionalProperties"].is_object() {
        object["key"] = filled(file, &schema["additionalProperties"]);
    }
    match schema["type"].as_str() {
        Some("array") => json!([filled(file, &schema["items"])]),
        Some("boolean") => json!(true),
        Some("integer" | "number") => json!(7),
        // This text is also valid base64, and is not a value of any enum.
        Some("string") => json!("dGV4dA=="),
        _ => object,
    }
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (into @ Value::Object(_), Value::Object(from)) => {
            from.iter().for_each(|(name, value)| merge(&mut into[name], value))
        }
        (Value::Array(into), Value::Array(from)) => merge(&mut into[0], &from[0]),
        (_, Value::Null) => {}
        (into, from) => *into = from.clone(),
    }
}

/// One field: a body that has only the objects around it, and one that also has its value.
struct Field {
    name: String,
    bodies: [Value; 2],
}

fn each_field(value: &Value) -> Vec<Field> {
    match value {
        Value::Object(all) if !all.is_empty() && !all.contains_key("key") => all
            .iter()
            .flat_map(|(key, inner)| {
                each_field(inner).into_iter().map(move |Field { name, bodies }| Field {
                    name: format!(".{key}{name}"),
                    bodies: bodies.map(|body| json!({ key: body })),
                })
            })
            .collect(),
        Value::Array(items) if items[0].is_object() => each_field(&items[0])
            .into_iter()
            .map(|field| Field { bodies: field.bodies.map(|body| json!([body])), ..field })
            .collect(),
        _ => vec![Field { name: String::new(), bodies: [Value::Null, value.clone()] }],
    }
}

/// The response, and the calls that the manager got.
async fn effect(path: &str, query: &str, body: &Value) -> (String, Vec<Bytes>) {
    let manager = Manager::in_state(match path {
        "/swarm/init" | "/swarm/join" if body.get("ForceNewCluster").is_none() => {
            DaemonState::Inactive
        }
        "/swarm/unlock" => DaemonState::Locked,
        _ => DaemonState::Active,
    });
    for kind in ["Cluster", "Config", "Network", "Node", "Secret", "Service"] {
        manager.put(kind, "id", Object { id: "id".into(), ..Default::default() }.encode_to_vec());
    }
    let status = Some(NodeStatus { state: State::Ready.into(), ..Default::default() });
    manager.put("Node", "", Node { status, ..Default::default() }.encode_to_vec());
    let target = format!("{}?{query}&version=1", path.replace("{id}", "id"));
    let server = Server::new(manager.backend(), None);
    let (_, response) = ask(&server, Method::POST, &target, body.to_string()).await;
    let requests = manager.requests.lock().unwrap().clone();
    (response, requests)
}

async fn has_effect(path: &str, query: &str, bodies: &[Value; 2]) -> bool {
    for base in bases(path) {
        let [without, with] = bodies.each_ref().map(|part| {
            let mut body = base.clone();
            merge(&mut body, part);
            body
        });
        if effect(path, "", &without).await != effect(path, query, &with).await {
            return true;
        }
    }
    false
}

fn changes_swarm(path: &str) -> bool {
    ["/swarm/", "/nodes/", "/services/", "/secrets/", "/configs/", "/networks/create"]
        .iter()
        .any(|start| path.starts_with(start))
}

#[tokio::test]
async fn no_field_is_dropped() {
    if skipped(missing()) {
        return;
    }

    let file = Description::read(*VERSIONS.end()).file;
    let newer = each_field(&serde_json::from_str(NEWER).unwrap());
    let mut cases = Vec::from_iter(newer.into_iter().map(|field| {
        let is_of_service = field.name.starts_with(".TaskTemplate");
        (if is_of_service { "/services/create" } else { "/networks/create" }, String::new(), field)
    }));

    for (path, methods) in fields(&file["paths"]).filter(|(path, _)| changes_swarm(path)) {
        for parameter in methods["post"]["parameters"].as_array().into_iter().flatten() {
            if parameter["in"] == "query" {
                let name = parameter["name"].as_str().unwrap().to_owned();
                cases.push((
                    path,
                    format!("{name}=true"),
                    Field { name, bodies: Default::default() },
                ));
            } else if parameter["in"] == "body" {
                let all = each_field(&filled(&file, &parameter["schema"]));
                cases.extend(all.into_iter().map(|field| (path.as_str(), String::new(), field)));
            }
        }
    }
    assert!(cases.len() > 350, "only {} fields were found", cases.len());

    let mut dropped = BTreeSet::new();
    for (path, query, field) in &cases {
        if !has_effect(path, query, &field.bodies).await {
            dropped.insert(field.name.as_str());
        }
    }
    assert_eq!(dropped, WITHOUT_EFFECT.iter().copied().collect());
}
