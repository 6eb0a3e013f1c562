//! Tests of the API additions of Docker 29.

use axum::{body::Body, extract::Request};
use http::Method;
use http_body_util::BodyExt as _;
use prost::Message as _;
use serde_json::{Value, json};
use skep_proto::{
    network_status::{self, SubnetStatus},
    swarmkit::{self, WatchActionKind, WatchMessage, object::Object, watch_message::Event},
};

use super::{ask, manager::Manager};
use crate::server::Server;

async fn call(server: &Server, method: Method, path: &str, body: &Value) -> Value {
    let (status, text) = ask(server, method, path, body.to_string()).await;
    assert!(status < 300, "{path}: {text}");
    serde_json::from_str(&text).unwrap()
}

async fn get(server: &Server, path: &str) -> Value {
    call(server, Method::GET, path, &Value::Null).await
}

#[tokio::test]
async fn updates_keep_settings_that_the_client_does_not_see() {
    let server = Server::new(Manager::default().backend(), None);
    let resources =
        json!({ "Limits": { "MemoryBytes": 1 << 30 }, "SwapBytes": 5, "MemorySwappiness": 7 });
    let container = json!({ "Image": "web", "OomScoreAdj": 3 });
    let spec = json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container, "Resources": resources } });
    let created = call(&server, Method::POST, "/v1.52/services/create", &spec).await;
    let path = format!("/services/{}", created["ID"].as_str().unwrap());
    for (minor, field, value) in [
        (54, "/Mode/Replicated/Replicas", json!(2)),
        (41, "/Mode/Replicated/Replicas", json!(3)),
        (50, "/TaskTemplate/ContainerSpec/Image", json!("web:2")),
    ] {
        let mut spec = get(&server, &format!("/v1.{minor}{path}")).await["Spec"].take();
        *spec.pointer_mut(field).unwrap() = value.clone();
        call(&server, Method::POST, &format!("/v1.{minor}{path}/update?version=1"), &spec).await;
        let stored = get(&server, &path).await["Spec"].take();
        assert_eq!(stored.pointer(field), Some(&value));
        assert_eq!(stored["TaskTemplate"]["Resources"], resources, "1.{minor}");
        assert_eq!(stored["TaskTemplate"]["ContainerSpec"]["OomScoreAdj"], 3, "1.{minor}");
    }
}

#[tokio::test]
async fn a_network_has_its_address_usage_since_1_52() {
    let manager = Manager::default();
    let subnet = SubnetStatus { subnet: ([10, 0, 1, 0].into(), 24), in_use: 3, available: 253 };
    let extra = Some(network_status::answer([subnet]));
    let network = swarmkit::Network { id: "net".into(), extra, ..Default::default() };
    manager.put("Network", "net", network.encode_to_vec());
    let server = Server::new(manager.backend(), None);
    let shown = get(&server, "/v1.52/networks/net").await;
    assert_eq!(shown["Status"]["IPAM"]["Subnets"]["10.0.1.0/24"]["IPsInUse"], 3);
    assert_eq!(get(&server, "/v1.51/networks/net").await.get("Status"), None);
}

#[tokio::test]
async fn events_have_the_format_that_the_client_accepts() {
    let manager = Manager::default();
    let event = Event {
        action: WatchActionKind::WatchActionCreate.into(),
        object: Some(swarmkit::Object { object: Some(Object::Config(Default::default())) }),
        old_object: None,
    };
    manager.change(WatchMessage { events: vec![event], version: None });
    let server = Server::new(manager.backend(), None);
    for (minor, accept, content_type, first_byte) in [
        (51, "*/*", "application/json", b'{'),
        (53, "*/*", "application/jsonl", b'{'),
        (52, "text/plain, application/x-ndjson;q=0.5", "application/x-ndjson", b'{'),
        (52, "application/json-seq", "application/json-seq", 0x1e),
    ] {
        let request = Request::get(format!("/v1.{minor}/events")).header("accept", accept);
        let Ok(mut response) = server.clone().answer(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.headers()["content-type"], content_type);
        assert_eq!(response.frame().await.unwrap().unwrap().into_data().unwrap()[0], first_byte);
    }
}
