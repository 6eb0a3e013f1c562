//! Tests that Skep's Docker API describes an object exactly as the engine does, because scripts and
//! templates see the raw text.

use serde::Serialize;
use serde_json::Value;
use skep_docker_json::{self as shapes, with_defaults};
use skep_proto::swarmkit::{
    GetConfigRequest, GetNetworkRequest, GetSecretRequest, GetServiceRequest, GetTaskRequest,
    ListClustersRequest, ListNodesRequest, control_client::ControlClient,
};
use skep_testkit::{docker_hosts::DockerHost, wait};
use tokio::task::block_in_place;
use tonic::transport::Channel;

use crate::docker::ENGINE_LIMIT;

fn text(shape: impl Serialize) -> String {
    serde_json::to_string(&shape).unwrap()
}

/// The object as `skep-engine-api` answers it.
async fn own(control: &mut ControlClient<Channel>, kind: &str, id: &str, minor: u32) -> String {
    let id = id.to_owned();
    match kind {
        "service" => {
            let request = GetServiceRequest { service_id: id, insert_defaults: false };
            let reply = control.get_service(request).await.unwrap().into_inner();
            let mut service = reply.service.unwrap();
            service.spec = service.spec.map(with_defaults);
            text(shapes::Service::from(&service))
        }
        "task" => {
            let reply = control.get_task(GetTaskRequest { task_id: id }).await.unwrap();
            text(shapes::Task::from(&reply.into_inner().task.unwrap()))
        }
        "node" => {
            let reply = control.list_nodes(ListNodesRequest::default()).await.unwrap();
            text(shapes::Node::from(&reply.into_inner().nodes[0]))
        }
        "network" => {
            let request = GetNetworkRequest { network_id: id, ..Default::default() };
            let network = control.get_network(request).await.unwrap().into_inner().network.unwrap();
            let mut shape = shapes::Network::from(&network);
            shape.for_version(minor);
            text(shape)
        }
        "secret" => {
            let reply = control.get_secret(GetSecretRequest { secret_id: id }).await.unwrap();
            text(shapes::Secret::from(&reply.into_inner().secret.unwrap()))
        }
        "config" => {
            let reply = control.get_config(GetConfigRequest { config_id: id }).await.unwrap();
            text(shapes::Config::from(&reply.into_inner().config.unwrap()))
        }
        "cluster" => {
            let reply = control.list_clusters(ListClustersRequest::default()).await.unwrap();
            let cluster = &reply.into_inner().clusters[0];
            let mut shape = shapes::ClusterInfo::from(cluster);
            // In Docker's API, but its engines leave it out.
            assert!(std::mem::take(&mut shape.spec.task_defaults).log_driver.is_some());
            text(shape)
        }
        other => panic!("no shape for a {other}"),
    }
}

/// The objects whose texts differ, with both.
pub async fn differences(
    engine: &DockerHost,
    control: &ControlClient<Channel>,
    found: &[(&'static str, String)],
) -> Vec<String> {
    let version = block_in_place(|| engine.docker(&["version", "--format={{.Server.APIVersion}}"]));
    let minor = version.unwrap().trim().strip_prefix("1.").unwrap().parse().unwrap();
    let mut different = Vec::new();
    for (kind, name) in found.iter().cloned().chain([("cluster", String::new())]) {
        let words: Vec<&str> = match kind {
            "cluster" => vec!["info", "--format", "{{json .Swarm.Cluster}}"],
            "task" => vec!["inspect", "--type=task", &name],
            _ => vec![kind, "inspect", &name],
        };
        let ask = || -> Value {
            let printed = block_in_place(|| engine.docker(&words).unwrap());
            match serde_json::from_str(&printed).unwrap() {
                Value::Array(mut objects) => objects.remove(0),
                object => object,
            }
        };
        let mut control = control.clone();
        let both = wait::until("an object that stays as it is", ENGINE_LIMIT, async || {
            let before = ask();
            let id = before["ID"].as_str().or(before["Id"].as_str()).unwrap();
            let own = own(&mut control, kind, id, minor).await;
            if ask() == before { Ok([before.to_string(), own]) } else { Err("it changes") }
        });
        let [theirs, own] = both.await.unwrap();
        // Newer engines have this field for cluster volumes.
        let theirs = theirs.replace(r#","Volumes":null"#, "");
        if theirs != own {
            different.push(format!("{kind} {name}\n- {theirs}\n+ {own}"));
        }
    }
    different
}
