//! Deployments that overlap, and whose client or leader is killed.

use std::{
    io::{BufRead as _, BufReader},
    sync::atomic::{AtomicUsize, Ordering},
};

use skep_proto::swarmkit::GetServiceRequest;
use skep_testkit::skepd_process::{Skepd, SkepdCluster};
use tokio::task::block_in_place;

use super::managers::{Operator, skepd, succeeded, workers};

/// Starts pairs of deployments at once, on five stacks. Each pair must leave one of its versions.
pub fn deploy_pairs(operator: &Operator, pairs: usize) {
    let next = AtomicUsize::new(0);
    let deploy = |stack: String| {
        for pair in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|pair| *pair < pairs)
        {
            let both = [2 * pair, 2 * pair + 1]
                .map(|version| operator.deploy(&stack, version).spawn().unwrap());
            both.into_iter().for_each(|child| drop(succeeded(child.wait_with_output())));
            assert_eq!(operator.version(&stack) / 2, pair);
        }
    };
    block_in_place(|| {
        std::thread::scope(|scope| {
            for stack in 0..5 {
                let deploy = &deploy;
                scope.spawn(move || deploy(format!("shop{stack}")));
            }
        });
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_pairs_of_concurrent_deployments_leave_no_mixed_versions() {
    let cluster = SkepdCluster::form(&skepd(), 1).await.unwrap();
    let _workers = workers(&cluster.managers).await;
    deploy_pairs(&Operator::new(&cluster.managers[0]), 100);
}

/// How often the migration job of `shop` was started.
async fn migrations(operator: &Operator, manager: &Skepd) -> u64 {
    let service_id =
        operator.run("service inspect --format {{.ID}} shop_migrate").trim().to_owned();
    let reply = manager
        .control_client()
        .get_service(GetServiceRequest { service_id, insert_defaults: false })
        .await;
    reply.unwrap().into_inner().service.unwrap().job_status.unwrap().job_iteration.unwrap().index
        + 1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_completes_when_its_client_or_the_leader_is_killed_at_any_service() {
    let mut cluster = SkepdCluster::form(&skepd(), 3).await.unwrap();
    let _workers = workers(&cluster.managers).await;
    let steps = ["shop_db", "shop_migrate", "shop_web"]
        .into_iter()
        .flat_map(|service| [(service, false), (service, true)]);
    for (version, (service, kills_client)) in (1..).zip(steps) {
        let leader = cluster.leader().await.unwrap();
        let survivor = (leader + 1) % 3;
        let operator = Operator::new(&cluster.managers[survivor]);
        let mut client = operator.deploy("shop", version).env("START", "300ms").spawn().unwrap();
        let mut lines = BufReader::new(client.stdout.take().unwrap()).lines();
        assert!(block_in_place(|| lines.any(|line| line.unwrap().ends_with(service))));
        cluster.managers[leader].kill();
        if kills_client {
            client.kill().unwrap();
            client.wait().unwrap();
            cluster.leader().await.unwrap();
            operator.run("stack status --follow shop");
        } else {
            succeeded(block_in_place(|| client.wait_with_output()));
        }
        assert_eq!(operator.version("shop"), version);
        assert_eq!(migrations(&operator, &cluster.managers[survivor]).await, version as u64);
        cluster.managers[leader].restart().await.unwrap();
        cluster.managers[leader].wait_until_active().await.unwrap();
    }
}
