//! Tests that a client reads back what it wrote, in every version of the API, however carelessly it
//! writes.

use std::fmt::Write as _;

use http::Method;
use prost::Message as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde::Serialize;
use serde_json::Value;
use skep_proto::{
    interned::Interned,
    swarmkit::{
        self, GlobalService, config_reference::Target, privileges::credential_spec::Source,
        service_spec::Mode, task_spec::Runtime,
    },
};
use skep_testkit::messages::{filled::message, random, read};

use super::{
    ask,
    manager::{Manager, Object},
};
use crate::{
    server::{
        Server,
        version::{NEWEST, OLDEST, TEMPLATES_SINCE},
    },
    shapes,
};

/// An image whose digest is known.
pub const IMAGE: &str =
    "web@sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";
/// Specs of each kind for each version.
const SPECS: u64 = 5;
/// Fields whose keys are the user's own.
const MAPS: [&str; 5] = ["AuxiliaryAddresses", "DriverOpts", "Labels", "Options", "Sysctls"];

/// Writes random specs with `write`, which gives the path of the object, and reads them.
async fn check(
    spec: &str,
    shown: fn(&Manager, &[u8], u32) -> String,
    write: impl AsyncFn(&Server, u32, String) -> String,
) {
    let descriptor = message(spec);
    let manager = Manager::default();
    let server = Server::new(manager.backend(), None);
    for minor in OLDEST.0..=NEWEST.0 {
        for seed in 0..SPECS {
            let mut rng = StdRng::seed_from_u64(u64::from(minor) * SPECS + seed);
            let spec = random::message(&mut rng, &descriptor);
            let expected: Value = serde_json::from_str(&shown(&manager, &spec, minor)).unwrap();
            let mut sent = String::new();
            write_carelessly(&mut rng, &expected, &mut sent);
            let path = write(&server, minor, sent.clone()).await;
            let (status, answer) = ask(&server, Method::GET, &path, "").await;
            let mut answer: Value = serde_json::from_str(&answer).unwrap();
            assert_eq!(status, 200, "1.{minor} {answer}");
            // A network has no spec of its own.
            let read = match answer.get_mut("Spec") {
                Some(spec) => spec.take(),
                None => without_id(answer),
            };
            assert!(
                read == expected,
                "1.{minor}, seed {seed}\nsent: {sent}\nexpected: {expected}\nread: {read}"
            );
        }
    }
}

/// Writes JSON in another letter case, with fields that nobody knows, and with fields that are
/// null.
fn write_carelessly(rng: &mut StdRng, value: &Value, text: &mut String) {
    match value {
        Value::Object(fields) => {
            text.push_str(r#"{"nobody knows it": [{"\u0000": 1.5e3}]"#);
            for (name, value) in fields {
                if rng.random() {
                    write!(text, ", {}: null", Value::from(name.to_uppercase())).unwrap();
                }
                let name = if rng.random() { name.to_lowercase() } else { name.clone() };
                write!(text, ", {}: ", Value::from(&*name)).unwrap();
                if MAPS.iter().any(|map| map.eq_ignore_ascii_case(&name)) {
                    text.push_str(&value.to_string())
                } else {
                    write_carelessly(rng, value, text)
                }
            }
            text.push('}');
        }
        Value::Array(items) => {
            text.push('[');
            for (place, item) in items.iter().enumerate() {
                text.push_str(if place == 0 { " " } else { ",\n\t" });
                write_carelessly(rng, item, text);
            }
            text.push(']');
        }
        other => text.push_str(&other.to_string()),
    }
}

/// Creates an object, or updates the last one with about half of the specs.
async fn create_or_update(server: &Server, kind: &str, minor: u32, spec: String) -> String {
    let kind = format!("/v1.{minor}/{kind}");
    let (_, all) = ask(server, Method::GET, &kind, "").await;
    let all: Vec<Value> = serde_json::from_str(&all).unwrap();
    let last = all.last().and_then(|object| object["ID"].as_str());
    if let Some(id) = last.filter(|_| spec.len().is_multiple_of(2)) {
        return update(server, format!("{kind}/{id}"), spec).await;
    }
    let (status, text) = ask(server, Method::POST, &format!("{kind}/create"), spec).await;
    assert_eq!(status, 201, "{text}");
    let created: Value = serde_json::from_str(&text).unwrap();
    format!("{kind}/{}", created["ID"].as_str().unwrap())
}

/// Updates an object. The second time nothing changes.
async fn update(server: &Server, path: String, spec: String) -> String {
    for _ in 0..2 {
        let update = format!("{path}/update?version=1");
        let (status, text) = ask(server, Method::POST, &update, spec.clone()).await;
        assert_eq!(status, 200, "{text}");
    }
    path
}

fn without_id(mut network: Value) -> Value {
    network.as_object_mut().unwrap().remove("Id");
    network
}

fn text(shape: impl Serialize) -> String {
    serde_json::to_string(&shape).unwrap()
}

#[tokio::test]
async fn a_service_is_read_as_it_was_written() {
    let shown = |manager: &Manager, spec: &[u8], minor: u32| {
        let mut spec: swarmkit::ServiceSpec = read(spec);
        // The server names a service without a name.
        spec.annotations.get_or_insert_default().name = "web".into();
        let mut task = Interned::into_message(spec.task.take().unwrap());
        if task.networks.is_empty() {
            // An update moves them into the template.
            spec.networks.clear();
        }
        for network in task.networks.iter_mut().chain(&mut spec.networks) {
            // An empty name matches nothing.
            network.target.push('n');
            let object = Object { id: network.target.clone(), ..Default::default() };
            manager.put("Network", &network.target, object.encode_to_vec());
        }
        let is_job = matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)));
        // A plugin runs on all nodes: others are refused. Jobs are newer than some versions.
        if matches!(task.runtime, Some(Runtime::Generic(_))) || is_job && minor < 41 {
            spec.mode = Some(Mode::Global(GlobalService {}));
        }
        if let Some(Runtime::Container(container)) = &mut task.runtime
            && minor < 40
        {
            // Else a registry would be asked.
            container.image = IMAGE.into();
            // Without what the version does not know nothing is left of these, which is refused.
            container.configs.retain(|config| matches!(config.target, Some(Target::File(_))));
            if let Some(privileges) = &mut container.privileges {
                let is_known = |source: &Source| !matches!(source, Source::Config(_));
                privileges
                    .credential_spec
                    .take_if(|spec| !spec.source.as_ref().is_some_and(is_known));
            }
        }
        spec.task = Some(task.into());
        let mut shape = shapes::ServiceSpec::from(&spec);
        shape.for_version(minor);
        text(shape)
    };
    check("ServiceSpec", shown, async |server, minor, spec| {
        create_or_update(server, "services", minor, spec).await
    })
    .await;
}

#[tokio::test]
async fn a_secret_is_read_as_it_was_written() {
    let shown = |_: &Manager, spec: &[u8], minor| {
        let mut spec: swarmkit::SecretSpec = read(spec);
        spec.templating.take_if(|_| minor < TEMPLATES_SINCE.0);
        text(shapes::SecretSpec::from(&spec))
    };
    check("SecretSpec", shown, async |server, minor, spec| {
        create_or_update(server, "secrets", minor, spec).await
    })
    .await;
}

#[tokio::test]
async fn a_config_is_read_as_it_was_written() {
    let shown = |_: &Manager, spec: &[u8], minor| {
        let mut spec: swarmkit::ConfigSpec = read(spec);
        spec.templating.take_if(|_| minor < TEMPLATES_SINCE.0);
        text(shapes::ConfigSpec::from(&spec))
    };
    check("ConfigSpec", shown, async |server, minor, spec| {
        create_or_update(server, "configs", minor, spec).await
    })
    .await;
}

#[tokio::test]
async fn a_node_is_read_as_it_was_written() {
    let shown = |manager: &Manager, spec: &[u8], _| {
        let node = Object { id: "node".into(), ..Default::default() };
        manager.put("Node", "node", node.encode_to_vec());
        text(shapes::NodeSpec::from(&read::<swarmkit::NodeSpec>(spec)))
    };
    check("NodeSpec", shown, async |server, minor, spec| {
        update(server, format!("/v1.{minor}/nodes/node"), spec).await
    })
    .await;
}

#[tokio::test]
async fn a_swarm_is_read_as_it_was_written() {
    let shown = |manager: &Manager, spec: &[u8], _| {
        let cluster = Object { id: "swarm".into(), ..Default::default() };
        manager.put("Cluster", "swarm", cluster.encode_to_vec());
        let mut spec: swarmkit::ClusterSpec = read(spec);
        spec.annotations.get_or_insert_default().name = "default".into();
        text(shapes::SwarmSpec::from(&spec))
    };
    check("ClusterSpec", shown, async |server, minor, spec| {
        update(server, format!("/v1.{minor}/swarm"), spec).await
    })
    .await;
}

#[tokio::test]
async fn a_network_is_read_as_it_was_written() {
    let shown = |_: &Manager, spec: &[u8], minor| {
        let mut spec: swarmkit::NetworkSpec = read(spec);
        spec.annotations.get_or_insert_default().name = "net".into();
        let network = swarmkit::Network { spec: Some(spec), ..Default::default() };
        let mut shape = shapes::Network::from(&network);
        shape.for_version(minor);
        without_id(serde_json::to_value(shape).unwrap()).to_string()
    };
    check("NetworkSpec", shown, async |server, minor, network| {
        let networks = format!("/v1.{minor}/networks");
        let (status, text) =
            ask(server, Method::POST, &format!("{networks}/create"), network).await;
        assert_eq!(status, 201, "{text}");
        let created: Value = serde_json::from_str(&text).unwrap();
        format!("{networks}/{}", created["Id"].as_str().unwrap())
    })
    .await;
}
