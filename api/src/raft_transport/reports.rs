//! Delivery reports to the raft node.

use skep_raft::{NodeHandle, RaftId};

/// Receives the reports. Called from the transport's tasks and from senders: must not block.
pub trait Reports: Send + Sync + 'static {
    /// Messages to this member are delivered.
    fn reachable(&self, peer: RaftId);
    /// A message to this member was lost.
    fn unreachable(&self, peer: RaftId);
    /// The connection to this member has closed.
    fn disconnected(&self, _peer: RaftId) {}
    /// Reports whether a snapshot for this member was delivered. Called exactly once per snapshot.
    fn snapshot(&self, peer: RaftId, delivered: bool);
    /// A member says that this one was removed from the group.
    fn removed(&self);
}

impl Reports for NodeHandle {
    fn reachable(&self, peer: RaftId) {
        self.report_reachable(peer);
    }

    fn unreachable(&self, peer: RaftId) {
        self.report_unreachable(peer);
    }

    fn disconnected(&self, peer: RaftId) {
        self.report_disconnected(peer);
    }

    fn snapshot(&self, peer: RaftId, delivered: bool) {
        self.report_snapshot(peer, delivered);
    }

    fn removed(&self) {
        self.report_removed();
    }
}
