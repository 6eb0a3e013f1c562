//! Stock engines become managers in a group created by Skep, and one of them becomes the leader.

use bytes::Bytes;
use skep_ca::connect;
use skep_proto::{
    skep::{
        ExplainRequest, JoinRequest, NetworkCheckRequest, PlanRequest, TransferLeadershipRequest,
        explain_request::Subject, networks_client::NetworksClient,
        scheduling_client::SchedulingClient,
    },
    swarmkit::{
        Annotations, CreateSecretRequest, ListClustersRequest, ListSecretsRequest,
        ListServicesRequest, NodeRole, SecretSpec, UpdateClusterRequest, UpdateNodeRequest,
        UpdateSecretRequest, WatchActionKind, WatchRequest, object::Object,
        watch_client::WatchClient, watch_request::WatchEntry,
    },
};
use skep_testkit::{
    described::differences, docker_hosts::DockerHost, replica, skepd_process::Skepd,
    writers::create_config,
};

use super::members::leader;
use crate::docker::{
    stock::{control, join_engine, join_token, manager_addr, wait_for_role},
    support::{ENGINE_LIMIT, PLAIN, docker, identity_of, keys, node_of, swarm_of},
};

/// More than 1 KiB, so that entries may be compressed.
const LARGE_BYTES: usize = 3_000;

#[tokio::test(flavor = "multi_thread")]
async fn stock_engines_become_managers_and_lead_without_losing_anything() {
    let Some(mut swarm) = swarm_of(1, &[PLAIN; 2]).await else { return };
    let mut skepd = swarm.cluster.managers.remove(0);
    let (by_token, by_promotion) = (swarm.engine(0), swarm.engine(1));
    create_config(&skepd.control_client(), "before", "b".repeat(LARGE_BYTES)).await.unwrap();

    let token = keys(&skepd).await.manager_join_token;
    join_engine(by_token, &skepd.addr().to_string(), &token);
    wait_for_role(by_token, true).await;
    swarm.join(by_promotion, &skepd).await;
    promote(&skepd, by_promotion).await;
    skepd.wait_until_ready(3, 3).await.unwrap();

    create_config(&skepd.control_client(), "after", "a".repeat(LARGE_BYTES)).await.unwrap();
    create_secret(&skepd).await;
    docker(by_token, &["network", "create", "--driver", "overlay", "front"]).unwrap();
    // The service's task stays pending, so nothing about it changes by itself.
    let service = ["service", "create", "--detach", "--no-resolve-image", "--name", "waiting"];
    let nowhere = ["--network", "front", "--constraint", "node.labels.place==nowhere", "image"];
    docker(by_promotion, &[&service[..], &nowhere].concat()).unwrap();

    let identity = identity_of(by_token);
    let addrs = [manager_addr(by_token), manager_addr(by_promotion), skepd.addr().to_string()];
    let before = replica::wait_until_same(&identity, &addrs).await.unwrap();
    assert!(before.has_text("ingress") && before.has_text("front"), "{before:?}");

    let blanked = whole_objects(by_token).await;

    skepd.stop().await.unwrap();
    let leader = leader(&control(by_token), Some(skepd.name())).await;
    println!("{leader} leads");
    skepd.restart().await.unwrap();
    skepd.wait_until_ready(3, 3).await.unwrap();
    let after = replica::wait_until_same(&identity, &addrs).await.unwrap();
    let found = differences(&before, &after, &[]);
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));

    assert_eq!(whole_objects(by_token).await, blanked);
    // The leader signs with that key.
    let worker = swarm.start_skepd("worker").await;
    let request = JoinRequest {
        remote_addrs: vec![manager_addr(swarm.engine(0))],
        token: join_token(swarm.engine(0), "worker"),
        ..JoinRequest::default()
    };
    worker.join_with(request).await.unwrap();
    a_follower_provides_features_that_a_stock_leader_lacks(&skepd, swarm.engine(0)).await;
}

async fn create_secret(manager: &Skepd) {
    let spec = SecretSpec {
        annotations: Some(Annotations { name: "secret".to_owned(), ..Default::default() }),
        data: "s".repeat(LARGE_BYTES).into(),
        ..Default::default()
    };
    let request = CreateSecretRequest { spec: Some(spec) };
    manager.control_client().create_secret(request).await.unwrap();
}

/// Data that managers remove from API responses: the data of the secret, and the key of the root
/// CA. The watch of a stock manager shows both as they are in its store when the objects are
/// written.
async fn whole_objects(stock: &DockerHost) -> (Bytes, Bytes) {
    let entry = |kind: &str| WatchEntry {
        kind: kind.to_owned(),
        action: WatchActionKind::WatchActionUpdate.into(),
        filters: Vec::new(),
    };
    let request =
        WatchRequest { entries: vec![entry("secret"), entry("cluster")], ..Default::default() };
    let mut watch = WatchClient::new(connect::unix_tls(&stock.control_socket()));
    let mut events = watch.watch(request).await.unwrap().into_inner();
    events.message().await.unwrap().expect("it begins with an empty message");

    let mut control = control(stock);
    let secrets = control.list_secrets(ListSecretsRequest::default()).await.unwrap();
    let secret = secrets.into_inner().secrets.remove(0);
    let request = UpdateSecretRequest {
        secret_id: secret.id,
        secret_version: secret.meta.and_then(|meta| meta.version),
        spec: secret.spec,
    };
    control.update_secret(request).await.unwrap();
    let clusters = control.list_clusters(ListClustersRequest::default()).await.unwrap();
    let cluster = clusters.into_inner().clusters.remove(0);
    let request = UpdateClusterRequest {
        cluster_id: cluster.id,
        cluster_version: cluster.meta.and_then(|meta| meta.version),
        spec: cluster.spec,
        rotation: None,
    };
    control.update_cluster(request).await.unwrap();

    let (mut data, mut key) = (Bytes::new(), Bytes::new());
    while data.is_empty() || key.is_empty() {
        let message = tokio::time::timeout(ENGINE_LIMIT, events.message()).await;
        let message = message.expect("both are shown").unwrap().expect("the watch goes on");
        for object in message.events.into_iter().filter_map(|event| event.object?.object) {
            match object {
                Object::Secret(secret) => data = secret.spec.unwrap_or_default().data,
                Object::Cluster(cluster) => key = cluster.root_ca.unwrap_or_default().ca_key,
                _ => {}
            }
        }
    }
    (data, key)
}

/// Makes a node a manager, like `skep node promote`.
async fn promote(manager: &Skepd, engine: &DockerHost) {
    let node = node_of(manager, engine).await.unwrap();
    let mut spec = node.spec.unwrap();
    spec.set_desired_role(NodeRole::Manager);
    let request = UpdateNodeRequest {
        node_id: node.id,
        node_version: node.meta.and_then(|meta| meta.version),
        spec: Some(spec),
    };
    manager.control_client().update_node(request).await.unwrap();
    wait_for_role(engine, true).await;
}

/// `skep service explain`, `service create --dry-run`, `network check` and `raft transfer` on a
/// Skep follower, while the leader is a stock manager without these features.
async fn a_follower_provides_features_that_a_stock_leader_lacks(
    follower: &Skepd,
    stock: &DockerHost,
) {
    let listed = follower.control_client().list_services(ListServicesRequest::default()).await;
    let service = listed.unwrap().into_inner().services.remove(0);
    let mut scheduling = SchedulingClient::new(follower.channel());
    let subject = Some(Subject::ServiceId(service.id));
    let explained = scheduling.explain(ExplainRequest { subject }).await.unwrap().into_inner();
    assert_eq!(explained.tasks.len(), 1, "{explained:?}");
    let mut spec = service.spec.unwrap();
    spec.annotations.get_or_insert_default().name = "planned".to_owned();
    let request = PlanRequest { spec: Some(spec), ..Default::default() };
    let planned = scheduling.plan(request).await.unwrap().into_inner();
    assert_eq!((planned.created, planned.waiting), (1, 1), "{planned:?}");
    let mut networks = NetworksClient::new(follower.channel());
    let checked = networks.check(NetworkCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!((checked.findings_total, checked.services_total), (0, 1), "{checked:?}");

    let former = leader(&control(stock), None).await;
    assert_ne!(former, follower.name());
    let request = TransferLeadershipRequest { target: follower.name().to_owned() };
    follower.raft_client().transfer_leadership(request).await.unwrap();
    assert_eq!(leader(&control(stock), Some(&former)).await, follower.name());
}
