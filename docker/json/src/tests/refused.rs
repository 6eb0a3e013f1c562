//! Tests that invalid specs are refused with the stock engine's error messages.

use serde_json::json;
use skep_proto::swarmkit;

use crate::{self as shapes, json::read};

fn service(template: serde_json::Value, more: serde_json::Value) -> String {
    let mut spec = json!({ "Name": "web", "TaskTemplate": template });
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let spec: shapes::ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
    swarmkit::ServiceSpec::try_from(spec).unwrap_err().to_string()
}

#[test]
fn a_service_is_refused_in_known_words() {
    let image = || json!({ "ContainerSpec": { "Image": "web" } });
    for (more, expected) in [
        (
            json!({ "Mode": { "Global": {}, "Replicated": {} } }),
            "must specify only one service mode",
        ),
        (json!({ "EndpointSpec": { "Mode": "x" } }), r#"invalid resolution mode: "x""#),
        (
            json!({ "UpdateConfig": { "FailureAction": "x" } }),
            "unrecognized update failure action x",
        ),
        (json!({ "RollbackConfig": { "Order": "x" } }), "unrecognized update order x"),
    ] {
        assert_eq!(service(image(), more), expected);
    }

    let of_task = |more: serde_json::Value| {
        let mut template = image();
        template.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        template
    };
    let of_container = |more: serde_json::Value| json!({ "ContainerSpec": more });
    for (template, expected) in [
        (json!({}), "mismatched Runtime and *Spec fields"),
        (json!({ "Runtime": "plugin" }), "mismatched Runtime and *Spec fields"),
        (json!({ "Runtime": "attachment" }), "unsupported runtime"),
        (
            of_task(json!({ "RestartPolicy": { "Condition": "x" } })),
            r#"invalid RestartCondition: "x""#,
        ),
        (
            of_task(json!({ "Resources": { "SwapBytes": 1 } })),
            "memory swap provided, but no memory-limit was set",
        ),
        (of_container(json!({ "Mounts": [{ "Type": "x" }] })), r#"invalid MountType: "x""#),
        (
            of_container(json!({ "Mounts": [{ "BindOptions": { "Propagation": "x" } }] })),
            r#"invalid MountPropagation: "x""#,
        ),
        (
            of_container(json!({ "Configs": [{ "ConfigID": "c" }] })),
            "invalid Config: either File or Runtime should be set",
        ),
        (
            of_container(json!({ "Privileges": { "CredentialSpec": {} } })),
            r#"invalid CredentialSpec: must either provide "file", "registry", or "config" for credential spec"#,
        ),
        (
            of_container(
                json!({ "Privileges": { "CredentialSpec": { "File": "f", "Config": "c" } } }),
            ),
            r#"invalid CredentialSpec: cannot specify both "config" and "file" credential specs"#,
        ),
        (
            of_container(json!({ "Privileges": { "CredentialSpec": {
                "File": "f", "Config": "c", "Registry": "r",
            } } })),
            r#"invalid CredentialSpec: cannot specify both "config", "file", and "registry" credential specs"#,
        ),
    ] {
        assert_eq!(service(template, json!({})), expected);
    }

    let plugin = json!({ "Runtime": "plugin", "PluginSpec": { "name": "p" } });
    let replicated = json!({ "Mode": { "Replicated": {} } });
    assert_eq!(service(plugin, replicated), "plugins must not use replicated mode");
}

#[test]
fn a_node_needs_a_role_and_an_availability() {
    let node = |json: &str| {
        let spec: shapes::NodeSpec = read(json.as_bytes()).unwrap();
        swarmkit::NodeSpec::try_from(spec).map_err(|error| error.to_string())
    };
    assert_eq!(node("{}").unwrap_err(), r#"invalid Role: """#);
    let error = node(r#"{"Role": "Manager", "Availability": "gone"}"#).unwrap_err();
    assert_eq!(error, r#"invalid Availability: "gone""#);
}

#[test]
fn autolock_changes_only_if_a_spec_names_it() {
    let encryption_config = Some(swarmkit::EncryptionConfig { auto_lock_managers: true });
    let locked = swarmkit::ClusterSpec { encryption_config, ..Default::default() };
    for (sent, is_locked) in [
        ("{}", true),
        (r#"{"EncryptionConfig": {}}"#, true),
        (r#"{"EncryptionConfig": {"AutoLockManagers": false}}"#, false),
    ] {
        let spec: shapes::SwarmSpec = read(sent.as_bytes()).unwrap();
        let merged = spec.merged_into(locked.clone()).unwrap();
        assert_eq!(merged.encryption_config.unwrap().auto_lock_managers, is_locked, "{sent}");
    }
}

#[test]
fn a_swarm_keeps_what_a_spec_does_not_say() {
    let stored = swarmkit::ClusterSpec {
        raft: Some(swarmkit::RaftConfig { snapshot_interval: 9, ..Default::default() }),
        ..Default::default()
    };
    let sent = br#"{"Raft": {"ElectionTick": 10}, "CAConfig": {"SigningCAKey": "key"}}"#;
    let spec: shapes::SwarmSpec = read(sent).unwrap();
    let merged = spec.merged_into(stored).unwrap();
    let raft = merged.raft.unwrap();
    assert_eq!((raft.snapshot_interval, raft.election_tick), (9, 10));
    assert_eq!(merged.ca_config.unwrap().signing_ca_key, "key");
    let spec = read::<shapes::SwarmSpec>(br#"{"CAConfig": {"ExternalCAs": [{"Protocol": "x"}]}}"#);
    let error = swarmkit::ClusterSpec::try_from(spec.unwrap()).unwrap_err();
    assert_eq!(error.to_string(), r#"invalid protocol: "x""#);
}

#[test]
fn data_that_is_no_base64_is_refused() {
    let config = |data: &str| {
        let spec = read::<shapes::ConfigSpec>(format!(r#"{{"Data": "{data}"}}"#).as_bytes());
        spec.map(|spec| spec.data).map_err(|error| error.to_string())
    };
    assert_eq!(config(r"aGVs\nbG8=").unwrap(), "hello");
    assert_eq!(config("aG!s").unwrap_err(), "illegal base64 data at input byte 2");
    assert_eq!(config("aGVsbG8").unwrap_err(), "illegal base64 data at input byte 4");
}
