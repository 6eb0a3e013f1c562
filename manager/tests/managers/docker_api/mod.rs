//! Docker's Engine API of real managers: what clients send wrongly, every state of a node, and
//! streams that outlast the leader.

mod client;
mod failover;
mod long_lists;
mod own_labels;
mod ports;
mod request_path;
mod slow_readers;

use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use serde_json::{Value, json};
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::skep::InitRequest;
use skep_testkit::skepd_process::{PROCESS_LIMIT, SETTLE_LIMIT, Skepd};
use tokio::time::timeout;

use self::client::{ask, open};
use crate::managers::support::{cluster, create_surely, start};

/// More than any object may have.
const TOO_MUCH: usize = 8 << 20;

#[tokio::test]
async fn wrong_requests_are_refused_and_leave_nothing_behind() {
    let manager = start("manager-1").await;
    manager.init().await.unwrap();
    let long = vec![b' '; TOO_MUCH];
    let service = |more: &str| {
        format!(r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"nginx"}}{more}}}}}"#)
    };
    for (method, path, body, status, text) in [
        ("GET", "/nope", Bytes::new(), 404, "page not found"),
        ("PUT", "/v1.41/services", Bytes::new(), 404, "page not found"),
        ("GET", "/v1.99/services", Bytes::new(), 400, "client version 1.99 is too new."),
        ("GET", "/v1.1/services", Bytes::new(), 400, "client version 1.1 is too old."),
        ("GET", "/services?filters={", Bytes::new(), 400, ""),
        ("GET", "/services?filters={%22x%22:[%22y%22]}", Bytes::new(), 400, "invalid filter 'x'"),
        ("GET", "/services/a%0aHost:x", Bytes::new(), 404, "service a\nHost:x not found"),
        ("GET", "/services/a%2Fb", Bytes::new(), 404, "page not found"),
        ("GET", "/services/%ff", Bytes::new(), 404, "service \u{fffd} not found"),
        ("GET", "/services/%f", Bytes::new(), 400, "invalid path"),
        ("POST", "/services/create", "".into(), 400, ""),
        ("POST", "/services/create", "{".into(), 400, ""),
        ("POST", "/services/create", "[]".into(), 400, "json: cannot unmarshal array"),
        ("POST", "/services/create", r#"{"Name":1}"#.into(), 400, "json: cannot unmarshal number"),
        ("POST", "/services/create", "{}".into(), 400, ""),
        ("POST", "/services/create", format!("{} x", service("")).into(), 400, ""),
        (
            "POST",
            "/services/create",
            service(r#","Networks":[{"Target":"nope"}]"#).into(),
            404,
            "network nope not found",
        ),
        ("POST", "/services/create", long.into(), 413, "the request is too large"),
        ("POST", "/secrets/create", r#"{"Name":"s","Data":"?"}"#.into(), 400, ""),
        ("DELETE", "/networks/nope", Bytes::new(), 404, "network nope not found"),
    ] {
        let found = ask(&manager, method, path, body).await;
        assert_eq!(found.0, status, "{method} {path}: {found:?}");
        assert!(found.1.starts_with(text) && !found.1.is_empty(), "{method} {path}: {found:?}");
    }
    for path in ["/services", "/secrets", "/tasks"] {
        assert_eq!(ask(&manager, "GET", path, "").await, (200, "[]".to_owned()), "{path}");
    }

    // Unknown fields, other letter case and nulls are no mistakes.
    let body = r#"{"name":"web","Version":7,"Labels":null,"taskTemplate":{"containerSpec":{"image":"nginx"}}}"#;
    assert_eq!(ask(&manager, "POST", "/services/create", body).await.0, 201);
    let (status, text) = ask(&manager, "POST", "/services/web/update?version=1", service("")).await;
    assert_eq!((status, text.ends_with("update out of sequence")), (500, true), "{text}");
}

/// A daemon already answers while it reads its state folder.
async fn reaches_state(manager: &Skepd, wanted: &str) {
    let reached =
        manager.wait_for("its state", PROCESS_LIMIT, async |manager| {
            match local_state(manager).await {
                state if state == wanted => Ok(()),
                other => Err(other),
            }
        });
    reached.await.unwrap();
}

/// Returns the swarm state that the node reports for itself in `/info`.
async fn local_state(manager: &Skepd) -> String {
    let (status, info) = ask(manager, "GET", "/info", "").await;
    assert_eq!(status, 200, "{info}");
    let info: Value = serde_json::from_str(&info).unwrap();
    info["Swarm"]["LocalNodeState"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_node_answers_in_every_state() {
    let mut manager = start("manager-1").await;
    reaches_state(&manager, "inactive").await;
    let (status, text) = ask(&manager, "GET", "/nodes", "").await;
    assert_eq!(status, 503);
    assert!(
        text.starts_with("This node is not a swarm manager. Use \"docker swarm init\""),
        "{text}"
    );

    let settings = InitRequest { autolock: true, ..Default::default() };
    let keys = manager.init_with(settings).await.unwrap();
    assert_eq!(local_state(&manager).await, "active");
    assert_eq!(ask(&manager, "POST", "/swarm/init", "{}").await.0, 503);

    manager.kill();
    manager.restart().await.unwrap();
    reaches_state(&manager, "locked").await;
    let (status, text) = ask(&manager, "GET", "/nodes", "").await;
    assert_eq!((status, text.starts_with("Swarm is encrypted")), (503, true), "{text}");
    let unlock = |key: &str| json!({ "UnlockKey": key }).to_string();
    assert_ne!(ask(&manager, "POST", "/swarm/unlock", unlock("SWMKEY-1-x")).await.0, 200);
    assert_eq!(ask(&manager, "POST", "/swarm/unlock", unlock(&keys.unlock_key)).await.0, 200);
    manager.wait_until_active().await.unwrap();
    assert_eq!(local_state(&manager).await, "active");
}

/// Reads until `text` comes.
async fn read_until(stream: &mut Incoming, text: &str) {
    let mut read = Vec::new();
    let found = timeout(2 * SETTLE_LIMIT, async {
        while !String::from_utf8_lossy(&read).contains(text) {
            // The text may begin in the last frame.
            read.drain(..read.len().saturating_sub(text.len()));
            let frame = stream.frame().await.expect("the stream goes on").unwrap();
            read.extend_from_slice(frame.data_ref().unwrap());
        }
    });
    let found = found.await.is_ok();
    assert!(found, "no {text:?}, at last {}", String::from_utf8_lossy(&read));
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_events_go_on_when_the_leader_is_killed() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let other = (leader + 1) % 3;
    let token = cluster.managers[other].keys().await.unwrap().worker_join_token;
    let addrs = cluster.managers.iter().map(|manager| manager.addr().to_string()).collect();
    let fleet = Fleet::join(FleetOptions::new(addrs, token.parse().unwrap()), 1).await.unwrap();
    fleet.wait_until_registered(PROCESS_LIMIT).await.unwrap();

    let manager = &cluster.managers[other];
    let container = json!({ "Image": "nginx", "Env": ["SKEP_SIM=log=100ms"] });
    let spec = json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container } });
    let (status, text) = ask(manager, "POST", "/services/create", spec.to_string()).await;
    assert_eq!(status, 201, "{text}");
    let (_, mut events) = open(manager, "GET", "/events", Bytes::new()).await;
    let path = "/services/web/logs?follow=1&stdout=1&stderr=1";
    let (status, mut logs) = open(manager, "GET", path, Bytes::new()).await;
    assert_eq!(status, 200);
    read_until(&mut logs, "web.1 line 3\n").await;

    cluster.managers[leader].kill();
    let manager = &cluster.managers[other];
    create_surely(manager, "after").await;
    read_until(&mut events, r#""name":"after""#).await;
    read_until(&mut logs, "web.1 line 60\n").await;
}

#[tokio::test]
async fn an_empty_name_matches_nothing() {
    let manager = start("manager-1").await;
    manager.init().await.unwrap();
    for (kind, body) in [
        ("services", r#"{"Name":"one","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}"#),
        ("secrets", r#"{"Name":"one","Data":"YQ=="}"#),
        ("configs", r#"{"Name":"one","Data":"YQ=="}"#),
    ] {
        assert_eq!(ask(&manager, "POST", &format!("/{kind}/create"), body).await.0, 201, "{kind}");
        assert_eq!(ask(&manager, "DELETE", &format!("/{kind}/"), "").await.0, 404, "{kind}");
        assert_eq!(ask(&manager, "GET", &format!("/{kind}/one"), "").await.0, 200, "{kind}");
    }

    let filtered = |kind: &str, key: &str| format!("/{kind}?filters={{%22{key}%22:[%22%22]}}");
    for kind in ["services", "secrets", "configs", "nodes", "networks", "tasks"] {
        for key in ["id", "name"] {
            let listed = ask(&manager, "GET", &filtered(kind, key), "").await;
            assert_eq!(listed, (200, "[]".to_owned()), "{kind} by {key}");
        }
    }
    for key in ["service", "node"] {
        assert_eq!(ask(&manager, "GET", &filtered("tasks", key), "").await.0, 404, "{key}");
    }
}
