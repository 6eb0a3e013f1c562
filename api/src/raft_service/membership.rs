//! SwarmKit's `RaftMembership` service: managers join and leave the group through the leader.

use std::net::{IpAddr, SocketAddr};

use skep_proto::{
    reason::Reason,
    swarmkit::{
        JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, RaftMember,
        raft_membership_server::RaftMembership,
    },
};
use skep_raft::{Member, MembershipError, RaftId};
use tonic::{Request, Response, Status, async_trait};

use super::{RaftServices, clones};
use crate::{Caller, ManagerProcess, versions};

/// SwarmKit's error if leadership was lost before or during a change.
const LOST_LEADERSHIP: &str = "raft: failed to process the request: node lost leader status";

#[async_trait]
impl RaftMembership for RaftServices {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let receiver = self.receiver()?;
        let caller = caller(&request)?;
        let addr = joiners_addr(&request.get_ref().addr, caller.remote_ip())?;

        versions::check_joiner(receiver.pool(), &addr, request.metadata()).await?;
        // The node's ID is that of its certificate, so a node can add only itself.
        let (_, members) = receiver.port.group();
        let present = members.by_node(&caller.node_id);
        clones::check_address(receiver.pool(), &caller.node_id, present, &addr).await?;
        receiver.port.check_joiner(&caller.node_id, &addr).await?;
        let joined = receiver.port.join(caller.node_id.to_string(), addr).await.map_err(status)?;
        Ok(Response::new(JoinResponse {
            raft_id: joined.raft_id.0,
            members: joined.members.into_iter().map(member).collect(),
            // SwarmKit always leaves it empty.
            removed_members: Vec::new(),
        }))
    }

    async fn leave(
        &self,
        request: Request<LeaveRequest>,
    ) -> Result<Response<LeaveResponse>, Status> {
        let receiver = self.receiver()?;
        let by = caller(&request)?;
        let process = ManagerProcess::read(request.metadata());
        let node = request
            .into_inner()
            .node
            .ok_or_else(|| Status::invalid_argument("leave request without a node"))?;
        let raft_id = RaftId(node.raft_id);

        let (_, members) = receiver.port.group();
        if let Some(own) = members.get(raft_id).filter(|member| member.node_id == *by.node_id) {
            clones::check_process(receiver.pool(), own, process).await?;
        }

        // As in SwarmKit, any manager may remove any other, so log who did it.
        tracing::info!(by = &*by.node_id, member = %raft_id, "a manager requested the removal of a member");
        receiver.port.remove(raft_id).await.map_err(status)?;
        Ok(Response::new(LeaveResponse {}))
    }
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let caller = request.extensions().get::<Caller>().cloned();
    caller.ok_or_else(|| Status::internal("the gateway did not set the caller"))
}

fn member(member: Member) -> RaftMember {
    RaftMember {
        raft_id: member.raft_id.0,
        node_id: member.node_id,
        addr: member.addr,
        status: None,
    }
}

/// Validates the address of a joiner. An unspecified host is replaced by the address that the call
/// came from.
fn joiners_addr(addr: &str, remote: Option<IpAddr>) -> Result<String, Status> {
    let invalid = |why: &str| Status::invalid_argument(format!("invalid address {addr}: {why}"));
    let (host, port) = addr.rsplit_once(':').ok_or_else(|| invalid("missing port in address"))?;
    let port: u16 = port.parse().map_err(|_| invalid("the port must be a number up to 65535"))?;
    let bracketed = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    if bracketed.is_none() && host.contains(':') {
        return Err(invalid("too many colons in address"));
    }
    let host = bracketed.unwrap_or(host);
    let unspecified = host.is_empty() || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    if !unspecified {
        return Ok(addr.to_owned());
    }
    let ip =
        remote.ok_or_else(|| invalid("it has no host, and the caller's address is unknown"))?;
    Ok(SocketAddr::new(ip, port).to_string())
}

fn status(error: MembershipError) -> Status {
    let text = error.to_string();
    match error {
        MembershipError::NotLeader => {
            Reason::NotLeader.attach(Status::failed_precondition(LOST_LEADERSHIP))
        }
        MembershipError::Unhealthy { .. } => {
            Reason::JoinerUnreachable.attach(Status::unavailable(text))
        }
        MembershipError::UnknownOutcome => Reason::OutcomeUnknown.attach(Status::unavailable(text)),
        MembershipError::ChangeInProgress | MembershipError::Stopped => Status::unavailable(text),
        MembershipError::QuorumLoss { .. }
        | MembershipError::JoinQuorumLoss { .. }
        | MembershipError::Full(_)
        | MembershipError::Refused(_) => Status::failed_precondition(text),
        MembershipError::Unknown(_) => Status::not_found(text),
        MembershipError::TimedOut => Status::deadline_exceeded(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joiner_that_names_no_host_gets_the_one_it_called_from() {
        let remote = Some("10.0.0.7".parse().expect("an ip"));
        let of = |addr: &str| joiners_addr(addr, remote).map_err(|s| s.message().to_owned());
        assert_eq!(of("10.0.0.1:2377").as_deref(), Ok("10.0.0.1:2377"));
        assert_eq!(of("manager.example:2377").as_deref(), Ok("manager.example:2377"));
        assert_eq!(of("0.0.0.0:2377").as_deref(), Ok("10.0.0.7:2377"));
        assert_eq!(of("[::]:2377").as_deref(), Ok("10.0.0.7:2377"));
        assert_eq!(of(":2377").as_deref(), Ok("10.0.0.7:2377"));
        assert_eq!(of("[::1]:2377").as_deref(), Ok("[::1]:2377"));
        for bad in ["", "10.0.0.1", "10.0.0.1:", "10.0.0.1:http", "::1:2377", "10.0.0.1:70000"] {
            let error = of(bad).expect_err(bad);
            assert!(error.starts_with(&format!("invalid address {bad}")), "{error}");
        }
        let six = Some("::1".parse().expect("an ip"));
        assert_eq!(joiners_addr("0.0.0.0:1", six).expect("an address"), "[::1]:1");
        assert!(joiners_addr("0.0.0.0:1", None).is_err());
    }

    /// Joiners retry errors that may be temporary.
    #[test]
    fn joining_a_full_group_is_a_permanent_error() {
        assert_eq!(status(MembershipError::Full(64)).code(), tonic::Code::FailedPrecondition);
    }

    #[test]
    fn no_error_of_a_change_is_the_signal_that_a_member_was_removed() {
        let errors = [
            MembershipError::NotLeader,
            MembershipError::Unknown(RaftId(1)),
            MembershipError::JoinQuorumLoss { reachable: 2, members: 4, needed: 3 },
            MembershipError::ChangeInProgress,
            MembershipError::Full(7),
            MembershipError::UnknownOutcome,
            MembershipError::TimedOut,
            MembershipError::Stopped,
        ];
        for error in errors {
            assert!(!crate::removed::is_signal(&status(error.clone())), "{error}");
        }
    }
}
