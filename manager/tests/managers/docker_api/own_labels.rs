//! Clients do not see the labels that Skep maintains, and do not lose them in an update.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_proto::swarmkit::{
    Annotations, ListClustersRequest, ListNodesRequest, ListServicesRequest,
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use super::client::ask;
use crate::managers::support::start;

async fn read(manager: &Skepd, path: &str) -> Value {
    serde_json::from_str(&ask(manager, "GET", path, "").await.1).unwrap()
}

/// Replaces all labels of an object as Ansible does, and returns those that it shows afterwards.
async fn replace_labels(manager: &Skepd, path: &str, labels: Value) -> Value {
    // A new leader changes objects too, and the update is then out of sequence.
    let updated = manager.wait_for("the update", SETTLE_LIMIT, async |manager| {
        let mut object = read(manager, path).await;
        object["Spec"]["Labels"] = labels.clone();
        let update = format!("{path}/update?version={}", object["Version"]["Index"]);
        let (status, text) = ask(manager, "POST", &update, object["Spec"].to_string()).await;
        assert!(status == 200 || text.contains("out of sequence"), "{text}");
        if status == 200 { Ok(()) } else { Err(text) }
    });
    updated.await.unwrap();
    read(manager, path).await["Spec"]["Labels"].take()
}

fn labels(annotations: Option<Annotations>) -> BTreeMap<String, String> {
    annotations.unwrap().labels
}

#[tokio::test]
async fn the_labels_of_skep_are_hidden_and_survive_an_update() {
    let manager = start("manager-1").await;
    manager.init().await.unwrap();
    let service = json!({ "Name": "db", "TaskTemplate": { "ContainerSpec": { "Image": "db" } } });
    assert_eq!(ask(&manager, "POST", "/services/create", service.to_string()).await.0, 201);
    let node = format!("/nodes/{}", read(&manager, "/nodes").await[0]["ID"].as_str().unwrap());

    for (path, own) in [
        ("/swarm", json!({ "skep.lost-nodes.at-once": "17" })),
        (&node, json!({ "skep.drain": "max-parallel=2" })),
        ("/services/db", json!({ "org.skep.host-names": "1=3f2a" })),
    ] {
        assert_eq!(replace_labels(&manager, path, own).await, json!({}), "{path}");
        let of_user = json!({ "team": "a" });
        assert_eq!(replace_labels(&manager, path, of_user.clone()).await, of_user, "{path}");
    }
    let info = read(&manager, "/info").await;
    assert_eq!(info["Swarm"]["Cluster"]["Spec"]["Labels"], json!({ "team": "a" }));

    let mut control = manager.control_client();
    let clusters = control.list_clusters(ListClustersRequest::default()).await.unwrap();
    let of_cluster = labels(clusters.into_inner().clusters.remove(0).spec.unwrap().annotations);
    assert_eq!(of_cluster["skep.lost-nodes.at-once"], "17");
    assert_eq!(of_cluster["skep.raft.timing"], "fast");

    let nodes = control.list_nodes(ListNodesRequest::default()).await.unwrap();
    let of_node = labels(nodes.into_inner().nodes.remove(0).spec.unwrap().annotations);
    assert_eq!(of_node["skep.drain"], "max-parallel=2");

    let services = control.list_services(ListServicesRequest::default()).await.unwrap();
    let of_service = labels(services.into_inner().services.remove(0).spec.unwrap().annotations);
    assert_eq!(of_service["org.skep.host-names"], "1=3f2a");
}
