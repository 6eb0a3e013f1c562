//! The [`Transport`] trait: how the node reaches its peers.

use futures::future::BoxFuture;
use skep_proto::raftpb;

use crate::{Member, Membership, RaftId};

/// A joiner's health check failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProbeError(
    /// The operation and its error.
    pub String,
);

/// Sends messages to the other members.
pub trait Transport: Send + Sync + 'static {
    /// Sends a message to a member. The address may be newer than the one in the membership, if the
    /// member itself has announced it. It is empty if unknown; then ask another peer for it.
    ///
    /// Must not block: put the message into a bounded queue or drop it. Report the result through
    /// the node's handle: `report_unreachable` for a lost message, `report_reachable` for a
    /// delivered one, and **always** `report_snapshot` for a `MsgSnap`. Without that report the
    /// follower would wait for ever.
    fn send(&self, to: &Member, message: raftpb::Message);

    /// Called when the members have changed or have become known. The transport should close its
    /// connections to removed members.
    fn members_changed(&self, members: &Membership, own: RaftId);

    /// Checks that a healthy manager of this cluster answers at an address. The implementation sets
    /// the timeout.
    fn probe(&self, addr: &str) -> BoxFuture<'static, Result<(), ProbeError>>;

    /// Checks whether the leader's process is gone: its system refuses connections, or does not
    /// answer within a few hundred milliseconds. A process that is only busy or frozen is not gone:
    /// its system still accepts connections. If it is gone, its followers elect another leader at
    /// once.
    ///
    /// By default the answer is no, and followers wait for an election timeout.
    fn is_gone(&self, _leader: &Member) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }
}
