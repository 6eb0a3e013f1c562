//! Joins of a stock manager, which knows neither learners nor Skep's protocol.

use skep_api::RemoteListener;
use skep_proto::{
    ids::{NodeId, VolumeId},
    swarmkit::{
        Annotations, HealthCheckRequest, HealthCheckResponse, NodeRole, NodeSpec, VolumeSpec,
        health_check_response::ServingStatus,
        health_server::{Health, HealthServer},
    },
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, service::Routes};

use super::*;
use crate::testing::{LOCALHOST, Machine};

struct StockHealth;

#[tonic::async_trait]
impl Health for StockHealth {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if request.get_ref().service != "Raft" {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(HealthCheckResponse { status: ServingStatus::Serving.into() }))
    }
}

struct Swarm {
    _leader: Machine,
    leader_id: String,
    leader_addr: String,
    admission: Admission,
    /// The address of a fake stock manager, which answers health checks and never catches up.
    stock_addr: String,
}

impl Swarm {
    async fn start() -> Swarm {
        let (leader, node) = Machine::manager_at(LOCALHOST).await;
        let manager = node.manager().unwrap();
        let store = manager.access().store.clone();
        let admission = Admission::new(manager.raft().clone(), store, manager.pool().clone());
        let tls = Arc::new(node.security().clone());
        let stock = RemoteListener::bind((LOCALHOST, 0).into(), tls).await.unwrap();
        let stock_addr = stock.local_addr().unwrap().to_string();
        let routes = Routes::new(HealthServer::new(StockHealth));
        tokio::spawn(stock.serve(routes, CancellationToken::new()));
        let leader_id = node.identity().node_id.to_string();
        let leader_addr = node.advertised_addr();
        Swarm { _leader: leader, leader_id, leader_addr, admission, stock_addr }
    }
}

#[tokio::test]
async fn a_swarm_without_cluster_volumes_admits_an_engine_of_any_version() {
    let swarm = Swarm::start().await;
    swarm.admission.check_joiner("unknown", &swarm.stock_addr).await.unwrap();
}

#[tokio::test]
async fn a_swarm_with_cluster_volumes_admits_a_skep_manager_without_its_version() {
    let swarm = Swarm::start().await;
    let id = VolumeId::random(&mut rand::rng()).to_string();
    let annotations = Some(Annotations { name: "data".into(), ..Default::default() });
    let spec = Some(VolumeSpec { annotations, ..Default::default() });
    let volume = Volume { id, spec, ..Default::default() };
    swarm.admission.store.update(|tx| tx.create(volume.clone())).await.unwrap();
    swarm.admission.check_joiner("unknown", &swarm.leader_addr).await.unwrap();
}

#[tokio::test]
async fn a_learner_stays_when_a_voter_reports_a_new_address() {
    let swarm = Swarm::start().await;
    let raft = &swarm.admission.raft;
    // The leader removes a member that is not a node with the role of a manager.
    let id = NodeId::random(&mut rand::rng()).to_string();
    let role = NodeRole::Manager.into();
    let spec = Some(NodeSpec { desired_role: role, ..Default::default() });
    let learner = Node { id: id.clone(), role, spec, ..Default::default() };
    swarm.admission.store.update(|tx| tx.create(learner.clone())).await.unwrap();
    raft.join_as_learner(id, swarm.stock_addr.clone()).await.unwrap();
    swarm.admission.join(swarm.leader_id.clone(), swarm.stock_addr.clone()).await.unwrap();
    assert_eq!(raft.status().members.learners().len(), 1);
}
