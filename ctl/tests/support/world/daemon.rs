//! Methods of the daemon: state, keys and raft group.

use prost::Message as _;
use skep_proto::{
    skep::{
        BackupFacts, BackupPart, DaemonState, DiagnoseRequest, DiagnoseResponse,
        GetIdentityRequest, GetIdentityResponse, GetKeysRequest, GetKeysResponse,
        GetRaftStatusRequest, GetRaftStatusResponse, GetStatusRequest, GetStatusResponse, Grant,
        InitRequest, InitResponse, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, Role,
        TransferLeadershipRequest, TransferLeadershipResponse, UnlockRequest, UnlockResponse,
    },
    swarmkit::{Node, Snapshot, StoreSnapshot},
};
use tonic::Status;

use super::World;

pub fn get_status(world: &mut World, _: GetStatusRequest) -> Result<GetStatusResponse, Status> {
    Ok(world.status.clone())
}

pub fn get_identity(_: &mut World, _: GetIdentityRequest) -> Result<GetIdentityResponse, Status> {
    Ok(GetIdentityResponse { grants: vec![Grant::new(Role::Admin, "")], ..Default::default() })
}

pub fn diagnose(world: &mut World, _: DiagnoseRequest) -> Result<DiagnoseResponse, Status> {
    Ok(world.diagnosis.clone())
}

pub fn init(world: &mut World, request: InitRequest) -> Result<InitResponse, Status> {
    if world.status.state() != DaemonState::Inactive {
        return Err(Status::failed_precondition("this node is already part of a swarm"));
    }
    let unlock_key = if request.autolock { "SWMKEY-1-key" } else { "" }.to_owned();
    world.founded_with = Some(request);
    let active = World::active();
    world.status = active.status;
    Ok(InitResponse {
        node_id: world.status.node_id.clone(),
        cluster_id: world.status.cluster_id.clone(),
        worker_join_token: active.keys.worker_join_token,
        manager_join_token: active.keys.manager_join_token,
        unlock_key,
    })
}

pub fn join(world: &mut World, request: JoinRequest) -> Result<JoinResponse, Status> {
    let role = match request.token.as_str() {
        "SWMTKN-1-worker" => "swarm-worker",
        "SWMTKN-1-manager" => "swarm-manager",
        _ => {
            return Err(Status::invalid_argument(
                "A valid join token is necessary to join this cluster",
            ));
        }
    };
    world.joined_with = Some(request);
    Ok(JoinResponse { node_id: "node2".into(), cluster_id: "cluster1".into(), role: role.into() })
}

/// All objects, as a manager sends them.
pub fn backup(world: &World) -> [BackupPart; 2] {
    let objects = StoreSnapshot {
        nodes: world.nodes.clone(),
        services: world.services.clone(),
        networks: world.networks.clone(),
        tasks: world.tasks.clone(),
        clusters: vec![world.cluster.clone()],
        secrets: world.secrets.clone(),
        configs: world.configs.clone(),
        ..StoreSnapshot::default()
    };
    let facts = BackupFacts {
        created_at: 1_767_366_245,
        cluster_id: world.status.cluster_id.clone(),
        raft_index: 40,
        raft_term: 2,
        version: world.status.version.clone(),
        node_id: world.status.node_id.clone(),
        objects: skep_backup_file::objects_by_kind(&objects),
        ..BackupFacts::default()
    };
    let content = Snapshot { store: Some(objects), ..Snapshot::default() }.encode_to_vec();
    let facts = BackupFacts { content_bytes: content.len() as u64, ..facts };
    [
        BackupPart { facts: Some(facts), ..BackupPart::default() },
        BackupPart { facts: None, content: content.into() },
    ]
}

pub fn leave(world: &mut World, request: LeaveRequest) -> Result<LeaveResponse, Status> {
    if world.status.role == "swarm-worker" {
        world.status = World::in_state(DaemonState::Inactive).status;
        return Ok(LeaveResponse {});
    }
    if request.force {
        Ok(LeaveResponse {})
    } else {
        Err(Status::failed_precondition("this is the last manager; use --force"))
    }
}

pub fn unlock(world: &mut World, request: UnlockRequest) -> Result<UnlockResponse, Status> {
    let good = request.unlock_key == "SWMKEY-1-key";
    world.unlocked_with = Some(request);
    if good { Ok(UnlockResponse {}) } else { Err(Status::invalid_argument("invalid key")) }
}

pub fn get_keys(world: &mut World, _: GetKeysRequest) -> Result<GetKeysResponse, Status> {
    Ok(world.keys.clone())
}

pub fn get_raft_status(
    world: &mut World,
    _: GetRaftStatusRequest,
) -> Result<GetRaftStatusResponse, Status> {
    Ok(world.raft.clone())
}

pub fn transfer_leadership(
    world: &mut World,
    request: TransferLeadershipRequest,
) -> Result<TransferLeadershipResponse, Status> {
    let wanted = |n: &&Node| request.target.is_empty() && n.id != "node1" || n.id == request.target;
    let target =
        world.nodes.iter().find(wanted).ok_or_else(|| Status::not_found("no such member"))?;
    let leader_node_id = target.id.clone();
    for node in &mut world.nodes {
        if let Some(status) = &mut node.manager_status {
            status.leader = node.id == leader_node_id;
        }
    }
    let member = world.raft.members.iter().find(|member| member.node_id == leader_node_id);
    world.raft.leader_raft_id = member.map_or(0, |member| member.raft_id);
    Ok(TransferLeadershipResponse { leader_node_id })
}
