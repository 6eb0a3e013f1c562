//! Clients that do not read what they asked for.

use hyper::body::{Bytes, Incoming};
use serde_json::json;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::swarmkit::{Annotations, ConfigSpec, CreateConfigRequest, RemoveConfigRequest};
use skep_testkit::skepd_process::{PROCESS_LIMIT, Skepd};

use super::{
    client::{ask, open},
    read_until,
};
use crate::managers::support::{create, start};

/// Clients of each stream.
const CLIENTS: usize = 4;
/// Events with a large object, and its size: together more than the memory that is allowed.
const LARGE_EVENTS: usize = 80;
const LARGE_BYTES: usize = 900_000;
/// Tasks that write a line each millisecond, and how far one of them is read.
const WRITERS: u64 = 10;
const LINES: usize = 2_999;
/// How much a manager's memory may grow while no client reads. Buffering a MiB of encoded lines for
/// each client takes several times as much.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

async fn open_all(manager: &Skepd, path: &str) -> Vec<Incoming> {
    let mut streams = Vec::new();
    for _ in 0..CLIENTS {
        let (status, stream) = open(manager, "GET", path, Bytes::new()).await;
        assert_eq!(status, 200);
        streams.push(stream);
    }
    streams
}

/// Creates a large config, and removes it: then only those hold it who were to be told.
async fn create_and_remove(manager: &Skepd, name: String) {
    let annotations = Some(Annotations { name, ..Default::default() });
    let data = vec![b'x'; LARGE_BYTES].into();
    let spec = Some(ConfigSpec { annotations, data, ..Default::default() });
    let mut control = manager.control_client();
    let created = control.create_config(CreateConfigRequest { spec }).await.unwrap().into_inner();
    let config_id = created.config.unwrap().id;
    control.remove_config(RemoveConfigRequest { config_id }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_cost_little_and_hold_up_nobody() {
    let manager = start("manager-1").await;
    let token = manager.init().await.unwrap().worker_join_token;
    let addrs = vec![manager.addr().to_string()];
    let fleet = Fleet::join(FleetOptions::new(addrs, token.parse().unwrap()), 1).await.unwrap();
    fleet.wait_until_registered(PROCESS_LIMIT).await.unwrap();
    let container = json!({ "Image": "nginx", "Env": ["SKEP_SIM=log=1ms"] });
    let mode = json!({ "Replicated": { "Replicas": WRITERS } });
    let spec =
        json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container }, "Mode": mode });
    assert_eq!(ask(&manager, "POST", "/services/create", spec.to_string()).await.0, 201);
    // Warm up first, so that the memory for the writes themselves is not counted.
    for number in 0..LARGE_EVENTS {
        create_and_remove(&manager, format!("first-{number}")).await;
    }
    let before = manager.resident_bytes().unwrap();

    let logs = "/services/web/logs?follow=1&stdout=1";
    let unread = (open_all(&manager, "/events").await, open_all(&manager, logs).await);
    let (_, mut events) = open(&manager, "GET", "/events", Bytes::new()).await;
    let (_, mut lines) = open(&manager, "GET", logs, Bytes::new()).await;
    for number in 0..LARGE_EVENTS {
        create_and_remove(&manager, format!("large-{number}")).await;
    }
    create(&manager, "last").await.unwrap();
    read_until(&mut events, r#""name":"last""#).await;
    read_until(&mut lines, &format!("web.1 line {LINES}\n")).await;
    assert_eq!(ask(&manager, "GET", "/nodes", "").await.0, 200);

    let grown = manager.resident_bytes().unwrap().saturating_sub(before);
    assert!(grown < GROWTH_BYTES_MAX, "{} MiB more", grown >> 20);
    drop(unread);
}
