//! `skep.v1.RaftAdmin`: the status of the raft group for operators, and leadership transfers.

use std::time::Duration;

use skep_api::{ChannelPool, ManagerKind, manager_kind};
use skep_control::raft_timing::is_fast;
use skep_objects::names;
use skep_proto::{
    ids::matches_prefix,
    pairing::{DAEMON_LABEL, label},
    skep::{
        GetRaftStatusRequest, GetRaftStatusResponse, RaftPeer, TransferLeadershipRequest,
        TransferLeadershipResponse, raft_admin_client::RaftAdminClient, raft_admin_server,
    },
    swarmkit::Node as NodeObject,
};
use skep_raft::{NodeHandle, PeerState, RaftId, Role, Status as RaftStatus};
use skep_store::{Store, Tables};
use tonic::{Request, Response, Status};

use super::NodeError;

/// How long a follower waits for the part of the status that only the leader knows. It is short, so
/// that the follower's own view is not delayed for long.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a disk check is awaited. A follower whose disk hangs counts as unreachable after an
/// election timeout.
const DISK_CHECK_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Serves `skep.v1.RaftAdmin` on one manager.
#[derive(Clone)]
pub struct RaftAdminService {
    raft: NodeHandle,
    store: Store,
    pool: ChannelPool,
    asks_leader: bool,
}

impl RaftAdminService {
    /// Creates the service for this raft node and store. `pool` is used to call the other managers.
    pub fn new(raft: NodeHandle, store: Store, pool: ChannelPool) -> RaftAdminService {
        RaftAdminService { raft, store, pool, asks_leader: false }
    }

    /// Returns the variant of the service for operators, which asks the leader for the rest of the
    /// status. The variant for other managers does not: two that each consider the other the leader
    /// would ask each other for ever.
    pub fn for_operators(&self) -> RaftAdminService {
        RaftAdminService { asks_leader: true, ..self.clone() }
    }

    /// The group as this manager sees it.
    pub fn status(&self) -> GetRaftStatusResponse {
        describe(&self.raft.status(), &self.store.view())
    }

    /// Checks the disks of the members. Call it before [`status`](Self::status) if an operator
    /// asks, so that the leader of an idle group does not count a member whose disk hangs as
    /// healthy.
    pub async fn check_disks(&self) {
        // A leader whose own disk hangs steps down a little later.
        let _ = tokio::time::timeout(DISK_CHECK_TIMEOUT, self.raft.check_disks()).await;
    }

    /// Adds what only the leader knows: which members are unreachable, and how many may fail.
    /// Leaves the status unchanged if the leader does not answer.
    async fn ask_leader(&self, status: &mut GetRaftStatusResponse) {
        let leader = status.members.iter().find(|member| member.leader);
        let leader = leader.filter(|leader| leader.raft_id != status.raft_id);
        let Some(Ok(channel)) = leader.map(|leader| self.pool.get(&leader.addr)) else { return };
        let mut client = RaftAdminClient::new(channel);
        let asking = client.get_raft_status(GetRaftStatusRequest {});
        let Ok(Ok(answer)) = tokio::time::timeout(LEADER_TIMEOUT, asking).await else { return };
        let answer = answer.into_inner();
        status.tolerated_failures = answer.tolerated_failures;
        for member in &mut status.members {
            let seen = answer.members.iter().find(|seen| seen.raft_id == member.raft_id);
            member.unreachable_seconds = seen.map_or(0, |seen| seen.unreachable_seconds);
            member.last_error = seen.map(|seen| seen.last_error.clone()).unwrap_or_default();
        }
    }

    /// Transfers the leadership and returns the new leader's node id. An empty target means the
    /// member with the most recent log, or this manager while a stock manager leads.
    pub async fn transfer(&self, target: &str) -> Result<String, NodeError> {
        let to = match target {
            "" => None,
            target => Some(find_member(&self.raft.status(), &self.store.view(), target)?),
        };
        let leader = if let Some(leader) = to.filter(|_| to == self.raft.status().leader) {
            leader
        } else if self.stock_manager_leads().await {
            self.raft.request_leadership(to).await?
        } else {
            self.raft.transfer(to).await?
        };
        let status = self.raft.status();
        Ok(status.members.get(leader).map(|member| member.node_id.clone()).unwrap_or_default())
    }

    async fn stock_manager_leads(&self) -> bool {
        let status = self.raft.status();
        let leader = status.leader.filter(|leader| *leader != status.own);
        let Some(leader) = leader.and_then(|leader| status.members.get(leader)) else {
            return false;
        };
        manager_kind(&self.pool, &leader.addr).await == Ok(ManagerKind::Stock)
    }
}

/// Finds a member by node ID, unique prefix of one, host name, or raft ID in hexadecimal.
fn find_member(status: &RaftStatus, tables: &Tables, target: &str) -> Result<RaftId, NodeError> {
    let hostname = |node_id: &str| hostname(tables, node_id);
    // Clients know a paired manager by the ID of its engine.
    let is_member = status.members.members().any(|member| member.node_id == target);
    let engine = tables.get_text::<NodeObject>(target).filter(|_| !is_member);
    let target = engine.and_then(|node| label(node, DAEMON_LABEL)).unwrap_or(target);

    let exact: Vec<_> = status
        .members
        .members()
        .filter(|member| {
            member.node_id == target
                || hostname(&member.node_id) == target
                || member.raft_id.to_string() == target
        })
        .collect();
    let found = if exact.is_empty() {
        status.members.members().filter(|m| matches_prefix(&m.node_id, target)).collect()
    } else {
        exact
    };

    match found[..] {
        [member] => Ok(member.raft_id),
        [] => Err(NodeError::NotFound(format!(
            "no manager is called {target:?}: name one by node id, host name or raft id (see `skep raft status`)"
        ))),
        _ => Err(NodeError::InvalidArgument(format!(
            "{} managers match {target:?}: name one by its whole node id",
            found.len()
        ))),
    }
}

fn hostname(tables: &Tables, node_id: &str) -> String {
    tables.get_text::<NodeObject>(node_id).map_or("", |node| names::hostname(node)).to_owned()
}

fn describe(status: &RaftStatus, tables: &Tables) -> GetRaftStatusResponse {
    let leads = status.role == Role::Leader;
    let member = |member: &skep_raft::Member| {
        let peer = status.peers.iter().find(|peer| peer.raft_id == member.raft_id);
        let progress = peer.and_then(|peer| peer.progress);
        let silent_for =
            peer.filter(|peer| !peer.reachable).map_or(0, |peer| peer.silent_for.as_secs());
        let own = member.raft_id == status.own;
        let matched = match progress {
            Some(progress) => progress.matched,
            None if own && leads => status.persisted_index,
            None => 0,
        };
        let known = leads && (own || progress.is_some());

        RaftPeer {
            raft_id: member.raft_id.0,
            node_id: member.node_id.clone(),
            addr: member.addr.clone(),
            hostname: hostname(tables, &member.node_id),
            leader: status.leader == Some(member.raft_id),
            reachable: status.reachable(member.raft_id),
            match_index: matched,
            lag_entries: if known { status.last_index.saturating_sub(matched) } else { 0 },
            progress: progress
                .map(|progress| match progress.state {
                    PeerState::Probe => "probe",
                    PeerState::Replicate => "replicate",
                    PeerState::Snapshot => "snapshot",
                })
                .unwrap_or_default()
                .to_owned(),
            last_error: if peer.is_some_and(|peer| peer.is_stalled) {
                "answers, but stores no new entries".to_owned()
            } else {
                String::new()
            },
            learner: status.members.is_learner(member.raft_id),
            unreachable_seconds: silent_for,
        }
    };

    GetRaftStatusResponse {
        raft_id: status.own.0,
        leader_raft_id: status.leader.map_or(0, |leader| leader.0),
        role: match status.role {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        }
        .to_owned(),
        term: status.term,
        commit_index: status.commit_index,
        applied_index: status.applied_index,
        last_index: status.last_index,
        first_index: status.first_index,
        snapshot_index: status.snapshot_index,
        log_bytes: status.sizes.log_bytes,
        snapshot_bytes: status.sizes.snapshot_bytes,
        members: status.members.members().map(member).collect(),
        removed_members: status.members.removed().len() as u64,
        swarmkit_compatible: !is_fast(tables),
        serving_writes: status.leads(),
        tolerated_failures: status
            .tolerated_failures()
            .map(|count| u32::try_from(count).unwrap_or(u32::MAX)),
    }
}

#[tonic::async_trait]
impl raft_admin_server::RaftAdmin for RaftAdminService {
    async fn get_raft_status(
        &self,
        _: Request<GetRaftStatusRequest>,
    ) -> Result<Response<GetRaftStatusResponse>, Status> {
        self.check_disks().await;
        let mut status = self.status();
        if self.asks_leader && !status.serving_writes {
            self.ask_leader(&mut status).await;
        }
        Ok(Response::new(status))
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<TransferLeadershipResponse>, Status> {
        let leader_node_id = self.transfer(&request.into_inner().target).await?;
        Ok(Response::new(TransferLeadershipResponse { leader_node_id }))
    }
}
