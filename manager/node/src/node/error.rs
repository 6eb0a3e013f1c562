//! Errors of a node, and their gRPC codes.

use skep_proto::reason::{self, Reason};
use skep_raft::{MembershipError, StartError, TransferError};
use tonic::{Code, Status};

pub use skep_ca::error_text::chain;

/// Why a node did not start, or a request failed.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The key on disk is encrypted with the unlock key.
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Use \"skep swarm unlock\" to unlock it."
    )]
    Locked,
    /// The request needs a manager, and this node is a worker.
    #[error(
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. \
         Please run this command on a manager node or promote the current node to a manager."
    )]
    NotManager,
    /// A file of the state folder cannot be read or written, or has invalid content.
    #[error("{path}: {reason}")]
    Files {
        /// The file or folder.
        path: String,
        /// The error, and what to do.
        reason: String,
    },
    /// An operation on keys or certificates failed, or enrolment did.
    #[error("{0}")]
    Identity(String),
    /// The options of a new swarm do not fit this machine.
    #[error(transparent)]
    Options(skep_input::InvalidValue),
    /// The root certificate is not valid at this machine's date.
    #[error("{0}")]
    RootNotValidNow(String),
    /// The remote listener cannot be bound.
    #[error("cannot listen on {addr}: {reason}")]
    Listen {
        /// The listen address.
        addr: String,
        /// The system's error.
        reason: String,
    },
    /// No address to advertise was found.
    #[error(
        "no address to advertise could be chosen ({reason}): give this machine's address in \
         --advertise-addr of the command, or in --advertise of skepd"
    )]
    Advertise {
        /// Why no address could be chosen.
        reason: String,
    },
    /// No manager admitted this node.
    #[error("{message}")]
    Join {
        /// The code of the manager's answer.
        code: Code,
        /// The manager's answer, with the address asked.
        message: String,
    },
    /// Another machine has this node's identity.
    #[error("{}; see 'skep status'", skep_proto::clones::cause(.original))]
    Clone {
        /// The address of that machine.
        original: String,
    },
    /// The raft node did not start.
    #[error("{}", chain(.0))]
    Raft(#[from] StartError),
    /// A manager of this cluster did not come up in time.
    #[error("{what} did not happen within {seconds} s; {hint}")]
    TimedOut {
        /// The operation that has timed out.
        what: &'static str,
        /// The time that has passed.
        seconds: u64,
        /// Advice on what the operator should check.
        hint: &'static str,
    },
    /// The node stopped while it was starting.
    #[error("the node stopped while it was starting: {0}")]
    Ended(String),
    /// Leadership was not handed over.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// A change of the raft group did not happen.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// The named object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request is invalid.
    #[error("{0}")]
    InvalidArgument(String),
    /// Managers of the cluster that is to be restored still run.
    #[error("{0}")]
    Alive(String),
    /// The raft group does not answer.
    #[error("{0}")]
    NoQuorum(String),
    /// This manager has not received the cluster's objects yet.
    #[error("this manager has not yet received the swarm's state: try again")]
    NotReady,
}

impl From<NodeError> for Status {
    fn from(error: NodeError) -> Status {
        let code = match &error {
            NodeError::Locked
            | NodeError::NotManager
            | NodeError::Alive(_)
            | NodeError::Clone { .. }
            | NodeError::Transfer(_) => Code::FailedPrecondition,
            NodeError::Membership(error) => match error {
                MembershipError::NotLeader | MembershipError::Stopped => Code::Unavailable,
                MembershipError::Unknown(_) => Code::NotFound,
                _ => Code::FailedPrecondition,
            },
            NodeError::Join { code, .. } => *code,
            NodeError::NotFound(_) => Code::NotFound,
            NodeError::InvalidArgument(_) | NodeError::Advertise { .. } => Code::InvalidArgument,
            NodeError::NotReady | NodeError::NoQuorum(_) | NodeError::TimedOut { .. } => {
                Code::Unavailable
            }
            NodeError::Options(_) => Code::InvalidArgument,
            NodeError::Files { .. }
            | NodeError::Identity(_)
            | NodeError::RootNotValidNow(_)
            | NodeError::Listen { .. }
            | NodeError::Raft(_)
            | NodeError::Ended(_) => Code::Internal,
        };
        let reason = match &error {
            NodeError::NotManager => Some(Reason::NotManager),
            NodeError::Membership(MembershipError::NotLeader) => Some(Reason::NotLeader),
            NodeError::Membership(MembershipError::UnknownOutcome) => Some(Reason::OutcomeUnknown),
            _ => None,
        };
        reason::status(code, error.to_string(), reason)
    }
}
