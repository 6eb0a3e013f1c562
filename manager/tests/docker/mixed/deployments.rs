//! Skep's own objects pass through stock managers, and stacks are deployed while one of them leads.

use skep_proto::{skep::ClusterSettings, swarmkit::ListResourcesRequest};
use skep_records::Typed as _;
use skep_testkit::{skepd_process::Skepd, wait};
use tokio::task::block_in_place;

use super::members::{ELECTION_LIMIT, leader, managers};
use crate::docker::{
    services::command::{skep, text},
    stock::{
        change_role, compact_log, control, join_as_manager, join_engine, stock_swarm, wait_for_role,
    },
    support::{docker, keys},
};

fn run(manager: &Skepd, words: &[&str]) -> String {
    let output = skep(manager, words);
    assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

fn deploy(manager: &Skepd, version: u32) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let deploy = "{replicas: 0, update_config: {monitor: 1ms}}";
    std::fs::write(
        &file,
        format!("services: {{web: {{image: 'app:{version}', deploy: {deploy}}}}}"),
    )
    .unwrap();
    run(manager, &["stack", "deploy", "-c", file.path().to_str().unwrap(), "shop"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_and_settings_survive_a_round_trip_through_a_stock_manager() {
    let Some(mut swarm) = stock_swarm(1, 1).await else { return };
    let first = swarm.start_skepd("skepd-1").await;
    let second = swarm.start_skepd("skepd-2").await;
    let (stock, other) = (swarm.engine(0), swarm.engine(1));
    join_as_manager(&first, stock).await.unwrap();
    deploy(&first, 1);
    change_role(stock, "demote", stock).await;
    first.wait_until_ready(2, 1).await.unwrap();
    deploy(&first, 2);
    run(&first, &["swarm", "update", "--lost-nodes-at-once", "17"]);
    let resources = async |manager: &Skepd| {
        let listed = manager.control_client().list_resources(ListResourcesRequest::default()).await;
        listed.unwrap().into_inner().resources
    };
    let before = resources(&first).await;
    assert!(before.iter().any(|resource| resource.kind == ClusterSettings::KIND));

    // Only a stock manager has the objects, in a snapshot of its own.
    join_engine(other, &first.addr().to_string(), &keys(&first).await.manager_join_token);
    wait_for_role(other, true).await;
    docker(other, &["node", "demote", "skepd-1"]).unwrap();
    leader(&control(other), Some("skepd-1")).await;
    let is_alone =
        async || Some(managers(other)).filter(|all| all.len() == 1).ok_or("two managers");
    wait::until("the demotion", ELECTION_LIMIT, is_alone).await.unwrap();
    compact_log(other).await;
    block_in_place(|| {
        other.kill().and_then(|()| other.start()).and_then(|()| other.wait_until_up())
    })
    .unwrap();
    leader(&control(other), None).await;

    join_as_manager(&second, other).await.unwrap();
    change_role(other, "demote", other).await;
    leader(&second.control_client(), Some(other.name())).await;
    assert_eq!(resources(&second).await, before);
    let rolled_back = run(&second, &["stack", "rollback", "shop"]);
    assert_eq!(rolled_back, "Rolling back to deployment 1\nUpdating service shop_web\n");
}
