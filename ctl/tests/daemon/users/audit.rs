//! Every rpc and every route has an audit record, unless it is named here as one that needs none.

use http_body_util::BodyExt as _;
use prost_reflect::DescriptorPool;
use skep_engine_api::server::permissions::ROUTES;
use skep_proto::skep::{AuditRecord, ListAuditRecordsRequest, audit_client::AuditClient};

use super::{
    commands::{check, skep, with_users},
    matrix::{Caller, FOR_NODES, call, has, messages, route_request},
    world::World,
};

/// The methods that change nothing, and are not there to read keys.
const READS: &str = "GetNode ListNodes GetTask ListTasks GetService ListServices ListServiceStatuses \
    GetNetwork ListNetworks GetCluster ListClusters GetSecret ListSecrets GetConfig ListConfigs \
    GetExtension GetResource ListResources GetVolume ListVolumes GetRootCACertificate Check \
    SubscribeLogs Watch ListAuditRecords GetSignInOptions GetSignInUrl GetDeviceCode GetIdentity \
    ListContainers GetStream GetStatus PlanDeployment WaitDeployment GetReport Diagnose ListMoves \
    Usage Shortages GetRaftStatus Explain Plan GetUsage GetUsageHistory ListTaskPages ListBriefConfigs \
    WatchSummaries ListUsers GetPolicy ListProviders ListRevisions ListRuns PlanRelease PlanWriters \
    ListImageUpdates GetReboots ListUnusedVolumes ListNodeData GetRepository ListBackups ListBackupRuns \
    ListLocalVolumes ListVolumeOperations ListCertificates ListDnsZones ListReceivers \
    ListServiceHealth ListStackVolumes ListStackObstacles WaitOneOff ListMissingBlobs \
    ListSwarmImages GetDeploymentFiles GetProject CheckDashboardRoute";

const CLUSTER_VOLUME: &str =
    r#"{"Name":"data","Driver":"csi","ClusterVolumeSpec":{"AccessMode":{"BlockVolume":{}}}}"#;

async fn records(world: &World) -> Vec<AuditRecord> {
    let listed =
        AuditClient::new(world.root()).list_audit_records(ListAuditRecordsRequest::default()).await;
    listed.unwrap().into_inner().records
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_and_every_read_of_keys_is_recorded_with_its_object() {
    let mut world = World::start(1).await;
    let (admin, mut missing) = (Caller::admin(&world).await, Vec::new());
    let pool = DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).unwrap();
    let services = pool.services().filter(|service| !has(FOR_NODES, service.name()));
    let methods = services.flat_map(|service| Vec::from_iter(service.methods()));
    for method in methods.filter(|method| !has(READS, method.name())) {
        let (messages, is_named) = messages(&method, &world.objects("own").await, &admin).await;
        let before = records(&world).await.len();
        call(&admin.channel, &method, messages).await;
        let is_own = |record: &AuditRecord| {
            method.name().ends_with(&record.action) && !(is_named && record.object.is_empty())
        };
        if !records(&world).await[before..].iter().any(is_own) {
            missing.push(method.full_name().to_owned());
        }
    }
    for (method, pattern, _) in ROUTES {
        // Without an engine these find nothing to act on. The tests of machines have one.
        let needs_engine =
            ["/auth", "/containers", "/exec"].iter().any(|start| pattern.starts_with(start));
        if needs_engine || has("GET HEAD", method) && !pattern.starts_with("/swarm") {
            continue;
        }
        let (path, body, _) =
            route_request(method, pattern, &world.objects("own").await, &admin).await;
        // A request that the server itself finds invalid makes no call.
        let body = match *pattern {
            "/nodes/{id}/update" => r#"{"Role":"manager","Availability":"active"}"#.to_owned(),
            "/swarm/update" | "/volumes/{id}" => "{}".to_owned(),
            "/volumes/create" => CLUSTER_VOLUME.to_owned(),
            // The server refuses these on a running manager, and only that has a log.
            "/swarm/init" | "/swarm/join" | "/swarm/unlock" => continue,
            _ => body,
        };
        let path =
            if *pattern == "/volumes/{id}" { "/volumes/data?version=1".into() } else { path };
        let before = records(&world).await.len();
        admin
            .client
            .http(method, &path.replace("nobody", "manager-1"), body)
            .await
            .collect()
            .await
            .unwrap();
        if records(&world).await.len() == before {
            missing.push(format!("{method} {pattern}"));
        }
    }
    assert_eq!(missing, [""; 0]);

    let audit =
        format!("--socket {} audit --user nobody", world.cluster.managers[0].control().display());
    assert!(!skep(&[], &audit).unwrap().contains("missing"));
    world.cluster.managers[0].kill();
    world.cluster.managers[0].restart().await.unwrap();
    world.cluster.leader().await.unwrap();
    assert!(skep(&[], &audit).unwrap().contains("records may be missing before"));
}

#[test]
fn an_update_of_a_service_with_backups_leaves_no_refusal_and_a_backup_has_its_stack() {
    check(
        &with_users(),
        &[
            ("deployer: skep stack deploy -q -c shop.yml shop", "exit 0"),
            (
                "deployer: skep service update --detach --label-add skep.volume-backup=files shop_web",
                "the swarm has no repository",
            ),
            ("viewer: skep backup status", "the swarm has no repository"),
            ("deployer: skep backup run shop_data", "the swarm has no repository"),
            ("skep audit --refused", "!Repository"),
            ("skep audit --refused", "!Backup"),
            ("skep audit --stack shop --format action,object", "StartBackupRuns"),
            ("deployer: skep backup run blog_data", "lacks the permission 'deploy'"),
            ("deployer: skep backup prune", "lacks the permission 'administer'"),
            ("operator: skep backup ls shop_data", "grant operator deployer --stack shop"),
            ("skep audit --refused --format action,object", "blog_data"),
        ],
    );
}
