//! Implements `RaftGroup` for the raft node, which is how services and control loops use it.

use std::time::Duration;

use async_trait::async_trait;
use skep_api::{ChannelPool, ManagerKind, manager_kind};
use skep_proto::skep::{
    AnnounceRestoreRequest, ManagerPeer, former_members_client::FormerMembersClient,
};
use skep_raft::{MembershipError, NodeHandle, RaftId, ReadError, TransferError};
use skep_raft_group::{FormerManager, MemberState, RaftGroup, RaftGroupError};
use tokio::time::timeout;
use tonic::Code;

use super::leader_control::leader_control;

/// How long a former manager may take to answer.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);

/// [`RaftGroup`] over a running raft node.
#[derive(Clone)]
pub struct RaftGroupHandle {
    raft: NodeHandle,
    pool: ChannelPool,
}

impl RaftGroupHandle {
    /// Wraps this raft node. `pool` is used to call the other managers.
    pub fn new(raft: NodeHandle, pool: ChannelPool) -> RaftGroupHandle {
        RaftGroupHandle { raft, pool }
    }
}

/// Converts the raft node's error for a membership change.
fn refusal(error: MembershipError) -> RaftGroupError {
    match error {
        MembershipError::NotLeader => RaftGroupError::NotLeader,
        MembershipError::Unknown(raft_id) => RaftGroupError::UnknownMember { raft_id: raft_id.0 },
        MembershipError::QuorumLoss { reachable, remaining, needed } => {
            RaftGroupError::QuorumLoss { reachable, remaining, needed }
        }
        other => RaftGroupError::Failed(other.to_string()),
    }
}

#[async_trait]
impl RaftGroup for RaftGroupHandle {
    fn own_raft_id(&self) -> u64 {
        self.raft.status().own.0
    }

    fn members(&self) -> Vec<MemberState> {
        let status = self.raft.status();
        let member = |member: &skep_raft::Member| MemberState {
            raft_id: member.raft_id.0,
            node_id: member.node_id.clone(),
            addr: member.addr.clone(),
            leader: status.leader == Some(member.raft_id),
            reachable: status.reachable(member.raft_id),
            learner: status.members.is_learner(member.raft_id),
        };
        status.members.members().map(member).collect()
    }

    fn silent_for(&self, raft_id: u64) -> Duration {
        let status = self.raft.status();
        let peer = status.peers.iter().find(|peer| peer.raft_id.0 == raft_id);
        peer.map_or(Duration::ZERO, |peer| peer.silent_for)
    }

    fn check_removal(&self, raft_id: u64) -> Result<(), RaftGroupError> {
        self.raft.check_removal(RaftId(raft_id)).map_err(refusal)
    }

    async fn check_disks(&self) {
        self.raft.check_disks().await;
    }

    async fn remove(&self, raft_id: u64) -> Result<(), RaftGroupError> {
        self.raft.remove(RaftId(raft_id)).await.map_err(refusal)
    }

    async fn transfer(&self, to: Option<u64>) -> Result<(), RaftGroupError> {
        match self.raft.transfer(to.map(RaftId)).await {
            Ok(_) => Ok(()),
            Err(TransferError::NotLeader) => Err(RaftGroupError::NotLeader),
            Err(error) => Err(RaftGroupError::Failed(error.to_string())),
        }
    }

    async fn read_barrier(&self) -> Result<(), RaftGroupError> {
        match self.raft.read_barrier().await {
            Ok(_) => Ok(()),
            Err(ReadError::NoLeader) => Err(RaftGroupError::NotLeader),
            Err(error) => Err(RaftGroupError::Failed(error.to_string())),
        }
    }

    async fn check_all_ours(&self) -> Result<(), RaftGroupError> {
        for member in self.members() {
            if member.raft_id == self.own_raft_id() {
                continue;
            }
            match manager_kind(&self.pool, &member.addr).await {
                Ok(ManagerKind::Skep) => {}
                Ok(ManagerKind::Stock) => {
                    return Err(RaftGroupError::StockManager { node_id: member.node_id });
                }
                Err(error) => return Err(RaftGroupError::Failed(error.to_string())),
            }
        }
        Ok(())
    }

    async fn announce_restore(&self, addr: &str) -> FormerManager {
        let managers = self.members().into_iter();
        let managers: Vec<_> = managers
            .map(|member| ManagerPeer { node_id: member.node_id, addr: member.addr })
            .collect();
        if managers.iter().any(|manager| manager.addr == addr) {
            return FormerManager::Member;
        }
        let Ok(channel) = self.pool.get(addr) else { return FormerManager::Absent };
        let mut client = FormerMembersClient::new(channel);
        let answer =
            timeout(ANNOUNCE_TIMEOUT, client.announce_restore(AnnounceRestoreRequest { managers }))
                .await;
        match answer.map(|answer| answer.map(tonic::Response::into_inner)) {
            Ok(Ok(answer)) if answer.is_member => FormerManager::Member,
            Ok(Ok(answer)) => FormerManager::Separate { has_leader: answer.has_leader },
            // A stock manager.
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                let leader = timeout(ANNOUNCE_TIMEOUT, leader_control(&self.pool, addr)).await;
                FormerManager::Separate { has_leader: matches!(leader, Ok(Ok(_))) }
            }
            Ok(Err(_)) | Err(_) => FormerManager::Absent,
        }
    }

    async fn changed(&self) {
        let before = self.members();
        let mut status = self.raft.watch_status();
        // A closed channel means that the node has stopped. The owner then drops this future.
        while status.changed().await.is_ok() {
            if self.members() != before {
                return;
            }
        }
        std::future::pending().await
    }
}
