//! The [`RaftPort`] trait: what the services need from the raft node. Tests implement it too.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use skep_proto::raftpb;
use skep_raft::{Joined, Membership, MembershipError, NodeHandle, RaftId, StepError};
use tonic::Status;

/// The raft node.
pub trait RaftPort: Send + Sync + 'static {
    /// This member's id and the current membership. Called for every message: must not block.
    fn group(&self) -> (RaftId, Arc<Membership>);
    /// Passes a valid message to the node. Must not block.
    fn step(&self, message: raftpb::Message) -> Result<(), StepError>;
    /// Refuses a manager that could not read the log. Called before [`join`](Self::join).
    fn check_joiner<'a>(
        &'a self,
        node_id: &'a str,
        addr: &'a str,
    ) -> BoxFuture<'a, Result<(), Status>> {
        let _ = (node_id, addr);
        async { Ok(()) }.boxed()
    }

    /// See [`NodeHandle::join`].
    fn join(
        &self,
        node_id: String,
        addr: String,
    ) -> BoxFuture<'static, Result<Joined, MembershipError>>;
    /// See [`NodeHandle::remove`].
    fn remove(&self, raft_id: RaftId) -> BoxFuture<'static, Result<(), MembershipError>>;
}

impl RaftPort for NodeHandle {
    fn group(&self) -> (RaftId, Arc<Membership>) {
        let status = self.status();
        (status.own, status.members.clone())
    }

    fn step(&self, message: raftpb::Message) -> Result<(), StepError> {
        NodeHandle::step(self, message)
    }

    fn join(
        &self,
        node_id: String,
        addr: String,
    ) -> BoxFuture<'static, Result<Joined, MembershipError>> {
        let node = self.clone();
        async move { NodeHandle::join(&node, node_id, addr).await }.boxed()
    }

    fn remove(&self, raft_id: RaftId) -> BoxFuture<'static, Result<(), MembershipError>> {
        let node = self.clone();
        async move { NodeHandle::remove(&node, raft_id).await }.boxed()
    }
}
