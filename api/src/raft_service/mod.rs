//! The services for other managers: raft messages, in SwarmKit's protocol and in ours, and group
//! membership.
//!
//! They are registered before this manager is a member, because a joiner must answer health checks
//! on the same listener. Until [`RaftServices::serve_with`] is called, they report that this
//! manager is not a member.

mod clones;
mod dial_back;
mod membership;
mod messages;
mod port;
mod receiver;
mod stream;

use std::sync::{Arc, OnceLock};

use skep_proto::{
    skep::raft_stream_server::RaftStreamServer,
    swarmkit::{raft_membership_server::RaftMembershipServer, raft_server::RaftServer},
};
use tokio_util::sync::CancellationToken;
use tonic::Status;

pub use dial_back::{FAILURE_KEPT, SUCCESS_KEPT};
pub use port::RaftPort;
pub use receiver::VOTES_MAX;

use self::receiver::Receiver;
use crate::GrpcTransport;

/// Maximum message size of the raft services. Our frames have at most a quarter of it, proposals
/// less.
pub const MAX_RAFT_MESSAGE_BYTES: usize = 16 * 1024 * 1024;

/// SwarmKit's error before this manager is a member.
pub const NOT_A_MEMBER: &str = "raft: node is not yet part of a raft cluster";

/// The services. Clones share their state.
#[derive(Clone, Default)]
pub struct RaftServices {
    receiver: Arc<OnceLock<Arc<Receiver>>>,
    stop: CancellationToken,
}

impl RaftServices {
    /// The services of a manager that is not a member yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Passes messages to this raft node from now on. The transport checks candidates, and is told
    /// which peers are alive. Only the first call has an effect.
    pub fn serve_with(&self, port: Arc<dyn RaftPort>, transport: GrpcTransport) {
        let _ = self.receiver.set(Arc::new(Receiver::new(port, transport)));
    }

    /// Ends the streams of peers, which would otherwise keep the listener open.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns the server of SwarmKit's `Raft` service.
    pub fn raft(&self) -> RaftServer<Self> {
        RaftServer::new(self.clone()).max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
    }

    /// Returns the server of Skep's `RaftStream` service.
    pub fn raft_stream(&self) -> RaftStreamServer<Self> {
        RaftStreamServer::new(self.clone()).max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
    }

    /// Returns the server of SwarmKit's `RaftMembership` service.
    pub fn raft_membership(&self) -> RaftMembershipServer<Self> {
        RaftMembershipServer::new(self.clone())
    }

    fn receiver(&self) -> Result<Arc<Receiver>, Status> {
        self.receiver.get().cloned().ok_or_else(|| Status::failed_precondition(NOT_A_MEMBER))
    }
}
