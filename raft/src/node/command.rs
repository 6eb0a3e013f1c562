//! Requests from the node's handles to its task.

use tokio::sync::oneshot;

use crate::{
    Joined, Keyring, MembershipError, RaftId, ReadError, RotateError, Settings, TransferError,
    core::Answer,
};

/// A request through a handle. A dropped reply channel means that the node has stopped.
pub enum Command {
    Read {
        reply: oneshot::Sender<Result<u64, ReadError>>,
    },
    Join {
        node_id: String,
        addr: String,
        /// Whether a new member joins as a learner.
        learns: bool,
        reply: oneshot::Sender<Result<Joined, MembershipError>>,
    },
    Remove {
        raft_id: RaftId,
        reply: oneshot::Sender<Result<(), MembershipError>>,
    },
    Transfer {
        to: Option<RaftId>,
        reply: oneshot::Sender<Result<RaftId, TransferError>>,
    },
    RequestLeadership {
        to: Option<RaftId>,
        reply: oneshot::Sender<Result<RaftId, TransferError>>,
    },
    Rotate {
        keys: Keyring,
        reply: oneshot::Sender<Result<(), RotateError>>,
    },
    CheckDisks {
        reply: oneshot::Sender<()>,
    },
    Configure(Settings),
    TakeSnapshot,
    Stop {
        hand_over: bool,
    },
}

/// Delivery reports of the transport.
#[derive(Clone, Copy, Debug)]
pub enum Report {
    Unreachable(RaftId),
    Reachable(RaftId),
    Disconnected(RaftId),
    Snapshot { to: RaftId, delivered: bool },
    Removed,
}

/// The reply channel of a request. The requester may be gone; the reply is then dropped.
pub enum Reply {
    Read(oneshot::Sender<Result<u64, ReadError>>),
    Join(oneshot::Sender<Result<Joined, MembershipError>>),
    Remove(oneshot::Sender<Result<(), MembershipError>>),
    Transfer(oneshot::Sender<Result<RaftId, TransferError>>),
}

impl Reply {
    pub fn send(self, answer: Answer) {
        match (self, answer) {
            (Reply::Read(reply), Answer::Read(answer)) => drop(reply.send(answer)),
            (Reply::Join(reply), Answer::Join(answer)) => drop(reply.send(answer)),
            (Reply::Remove(reply), Answer::Remove(answer)) => drop(reply.send(answer)),
            (Reply::Transfer(reply), Answer::Transfer(answer)) => drop(reply.send(answer)),
            (_, answer) => debug_assert!(false, "an answer of another kind: {answer:?}"),
        }
    }
}
