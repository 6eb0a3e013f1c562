//! Joining the raft group: a new manager asks any manager, which forwards the request to the
//! leader.
//!
//! A stock leader admits every manager that answers it, even if the group then has no quorum. A
//! member that it cannot reach afterwards stays, and may cost the swarm its quorum. So a joining
//! manager checks the group first.

use std::time::Duration;

use skep_api::{ChannelPool, ManagerProcess, versions::check_manager};
use skep_proto::{
    ids::NodeId,
    swarmkit::{
        JoinRequest, LeaveRequest, RaftMember, raft_member_status::Reachability,
        raft_membership_client::RaftMembershipClient,
    },
};
use skep_raft::{Member, RaftId, check_join};
use tonic::{Code, Request, Status};
use tracing::{info, warn};

use super::{
    NodeError,
    join_error::{is_transient, is_transient_check, refused},
    leader_control::leader_control,
};

/// Timeout for one manager: the leader dials back and commits the change.
const JOIN_CALL_TIMEOUT: Duration = Duration::from_secs(25);
/// How long all attempts together may take: long enough for an election in between.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for reading the group's members.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before all managers are asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The leader's answer.
pub struct JoinedGroup {
    /// This manager's raft id.
    pub raft_id: RaftId,
    /// All members, including this manager.
    pub members: Vec<Member>,
}

impl JoinedGroup {
    /// Returns this manager's address in the group, or `advertised` if the leader did not list it.
    pub fn own_addr(&self, advertised: &str) -> String {
        let own = self.members.iter().find(|member| member.raft_id == self.raft_id);
        own.map_or_else(|| advertised.to_owned(), |member| member.addr.clone())
    }
}

/// Checks that this manager can reach the leader, which needs its answers, that the leader is not
/// too old, and that the group keeps its quorum with another voter. Retries for a while. `own` may
/// be a member already.
pub async fn check(pool: &ChannelPool, remotes: &[String], own: NodeId) -> Result<(), NodeError> {
    let deadline = tokio::time::Instant::now() + JOIN_TIMEOUT;
    while let Err(error) = check_now(pool, remotes, own.as_str()).await {
        if !is_transient_check(&error) || tokio::time::Instant::now() + RETRY_PAUSE >= deadline {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

async fn check_now(pool: &ChannelPool, remotes: &[String], own: &str) -> Result<(), NodeError> {
    let mut last = None;
    for remote in remotes {
        let looking = tokio::time::timeout(LOOKUP_TIMEOUT, leader_control(pool, remote));
        let nodes = match looking.await {
            Ok(Ok((_, nodes))) => nodes,
            Ok(Err(status)) => {
                last = Some((remote, status));
                continue;
            }
            Err(_) => {
                last = Some((remote, Status::unavailable("the leader does not answer")));
                continue;
            }
        };

        if nodes.iter().any(|node| node.id == own && node.manager_status.is_some()) {
            return Ok(());
        }

        let managers: Vec<_> = nodes.iter().filter_map(|n| n.manager_status.as_ref()).collect();
        if let Some(leader) = managers.iter().find(|manager| manager.leader) {
            check_manager(pool, &leader.addr).await.map_err(|status| NodeError::Join {
                code: status.code(),
                message: status.message().to_owned(),
            })?;
        }

        let reachable =
            managers.iter().filter(|m| m.leader || m.reachability() == Reachability::Reachable);
        return Ok(check_join(managers.len(), reachable.count())?);
    }

    let Some((remote, status)) = last else { return Ok(()) };
    Err(refused(remote, &status))
}

/// Asks these managers in turn to admit this one at `advertise`. Transient errors are retried for a
/// while; others are final. When the future is dropped the leader may still admit it.
pub async fn join(
    pool: &ChannelPool,
    remotes: &[String],
    advertise: &str,
) -> Result<JoinedGroup, NodeError> {
    let deadline = tokio::time::Instant::now() + JOIN_TIMEOUT;
    loop {
        let mut last = None;
        for remote in remotes {
            match ask(pool, remote, advertise).await {
                Ok(joined) => {
                    info!(raft_id = %joined.raft_id, manager = %remote, "joined the raft group");
                    return Ok(joined);
                }
                Err(status) if is_transient(&status) => last = Some((remote, status)),
                Err(status) => return Err(refused(remote, &status)),
            }
        }
        let Some((remote, status)) = last else {
            return Err(NodeError::InvalidArgument("no manager to join was named".to_owned()));
        };
        if tokio::time::Instant::now() + RETRY_PAUSE >= deadline {
            return Err(refused(remote, &status));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Like [`join`], for a member that has lost its log. A member that forgot its votes and entries
/// must not continue with the same raft id (Raft paper, figure 2: both must survive a restart).
pub async fn join_as_another(
    pool: &ChannelPool,
    remotes: &[String],
    advertise: &str,
    process: &ManagerProcess,
) -> Result<JoinedGroup, NodeError> {
    let before = join(pool, remotes, advertise).await?;
    warn!(raft_id = %before.raft_id, "this manager's raft log is lost; joining again with a new raft id");
    leave(pool, remotes, before.raft_id, process).await.map_err(|reason| NodeError::Join {
        code: Code::FailedPrecondition,
        message: format!("the raft id of the lost log cannot be given up: {reason}"),
    })?;
    join(pool, remotes, advertise).await
}

/// Why a member was not removed from the raft group.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    #[error("no other manager is known")]
    NoManager,
    #[error(transparent)]
    Dial(#[from] skep_api::DialError),
    #[error("{addr}: {}", status.message())]
    Refused { addr: String, status: Status },
}

/// Removes this node's member by asking these managers in turn. Returns the last error. The leader
/// refuses if the member is another process than this one.
pub async fn leave(
    pool: &ChannelPool,
    remotes: &[String],
    raft_id: RaftId,
    process: &ManagerProcess,
) -> Result<(), LeaveError> {
    let mut last = LeaveError::NoManager;
    for remote in remotes {
        let channel = pool.get(remote)?;
        let node = RaftMember { raft_id: raft_id.0, ..Default::default() };
        let mut request = Request::new(LeaveRequest { node: Some(node) });
        request.set_timeout(JOIN_CALL_TIMEOUT);
        process.write(request.metadata_mut());
        match RaftMembershipClient::new(channel).leave(request).await {
            Ok(_) => return Ok(()),
            // The group does not have this member.
            Err(status) if status.code() == Code::NotFound => return Ok(()),
            Err(status) => last = LeaveError::Refused { addr: remote.clone(), status },
        }
    }
    Err(last)
}

async fn ask(pool: &ChannelPool, remote: &str, advertise: &str) -> Result<JoinedGroup, Status> {
    let channel = pool.get(remote).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let mut request = Request::new(JoinRequest { addr: advertise.to_owned() });
    request.set_timeout(JOIN_CALL_TIMEOUT);
    let response = RaftMembershipClient::new(channel).join(request).await?.into_inner();
    if response.raft_id == 0 {
        return Err(Status::internal("the manager admitted this one without giving it a raft id"));
    }
    let member = |member: skep_proto::swarmkit::RaftMember| Member {
        raft_id: RaftId(member.raft_id),
        node_id: member.node_id,
        addr: member.addr,
    };
    Ok(JoinedGroup {
        raft_id: RaftId(response.raft_id),
        members: response.members.into_iter().map(member).collect(),
    })
}
