//! Services are spread evenly again and leave a node, while the leader is killed.

use std::sync::Arc;

use skep_agent::{
    fleet::{Fleet, FleetOptions},
    simulated::Invariants,
};
use skep_proto::{
    skep::{DrainRequest, RebalanceRequest, moves_client::MovesClient},
    swarmkit::{
        Annotations, ContainerSpec, CreateServiceRequest, ReplicatedService, ServiceSpec, TaskSpec,
        TaskState, node_spec::Availability, service_spec::Mode, task_spec::Runtime,
    },
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster},
    wait,
};

use crate::managers::support::{cluster, update_node};

const WORKERS: usize = 5;
const SERVICES: usize = 40;

async fn availability(manager: &Skepd, nodes: &[String], availability: Availability) {
    for id in nodes {
        let changed =
            async || update_node(manager, id, |spec| spec.set_availability(availability)).await;
        wait::until("a node to be changed", SETTLE_LIMIT, changed).await.unwrap();
    }
}

/// Waits until the workers run so many tasks.
async fn wait_running(fleet: &Fleet, expected: [usize; WORKERS]) {
    let count = async || {
        let workers = fleet.workers().iter();
        let running: Vec<usize> =
            workers.map(|worker| worker.node().count(TaskState::Running)).collect();
        if running == expected { Ok(()) } else { Err(format!("{running:?}")) }
    };
    wait::until("the tasks to run", SETTLE_LIMIT, count).await.unwrap();
}

async fn kill_leader(cluster: &mut SkepdCluster) -> usize {
    let leader = cluster.leader().await.unwrap();
    cluster.managers[leader].kill();
    leader
}

fn service(number: usize) -> ServiceSpec {
    let container = ContainerSpec { image: "example/web:1".into(), ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    ServiceSpec {
        annotations: Some(Annotations { name: format!("s{number}"), ..Default::default() }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forty_services_need_thirty_two_moves_after_four_of_five_workers_were_away() {
    let mut cluster = cluster(3).await;
    let first = &cluster.managers[0];
    let managers: Vec<String> = first.nodes().await.unwrap().into_iter().map(|n| n.id).collect();
    availability(first, &managers, Availability::Drain).await;
    let rules = Arc::new(Invariants::default());
    let token = first.keys().await.unwrap().worker_join_token.parse().unwrap();
    let addrs = cluster.managers.iter().map(|m| m.addr().to_string()).collect();
    let options = FleetOptions { witness: rules.clone(), ..FleetOptions::new(addrs, token) };
    let fleet = Fleet::join(options, WORKERS).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    let workers: Vec<String> = fleet.workers().iter().map(|w| w.id().to_owned()).collect();

    availability(first, &workers[1..], Availability::Drain).await;
    for number in 0..SERVICES {
        let request = CreateServiceRequest { spec: Some(service(number)) };
        first.control_client().create_service(request).await.unwrap();
    }
    wait_running(&fleet, [40, 0, 0, 0, 0]).await;
    availability(first, &workers[1..], Availability::Active).await;

    let request = RebalanceRequest::default();
    let planned = MovesClient::new(first.channel()).rebalance(request).await.unwrap().into_inner();
    assert_eq!(planned.moves_total, 32);
    let killed = kill_leader(&mut cluster).await;
    wait_running(&fleet, [8; WORKERS]).await;
    assert_eq!(rules.take_stops().len(), 32, "each task moves once");

    let survivor = &cluster.managers[(killed + 1) % 3];
    let request = DrainRequest { node_ids: vec![workers[0].clone()], ..Default::default() };
    MovesClient::new(survivor.channel()).drain(request).await.unwrap();
    cluster.managers[killed].restart().await.unwrap();
    kill_leader(&mut cluster).await;
    wait_running(&fleet, [0, 10, 10, 10, 10]).await;
    assert_eq!(rules.take_stops().len(), 8, "nothing else moves");
    let survivor = cluster.managers.iter().find(|manager| manager.pid().is_some()).unwrap();
    let drained = async || {
        let nodes = survivor.nodes().await.map_err(|status| status.to_string())?;
        let spec = nodes.into_iter().find(|node| node.id == workers[0]).and_then(|node| node.spec);
        match spec.map(|spec| spec.availability()) {
            Some(Availability::Drain) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    wait::until("the empty node to be drained", SETTLE_LIMIT, drained).await.unwrap();
    // Stop-first, no slot has run twice.
    assert_eq!(rules.broken(), [""; 0]);
}
