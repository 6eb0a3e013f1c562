//! Errors of a join: which of them are retried, and what the operator is told.
//!
//! The leader answers with a gRPC status. Several errors share a code, and a stock leader uses
//! codes of its own, so the reason decides where the code does not.

use skep_proto::reason::Reason;
use tonic::{Code, Status};

use super::NodeError;

/// Returns whether to retry a join that was answered with this status. All other errors are final.
pub fn is_transient(status: &Status) -> bool {
    match status.code() {
        // If the leader could not connect back, this manager's address is at fault, and a retry
        // does not help.
        Code::Unavailable => !Reason::JoinerUnreachable.is_in(status),
        Code::Unknown => Reason::NoLeader.is_in(status),
        Code::FailedPrecondition => Reason::NotLeader.is_in(status),
        // Another manager may answer.
        Code::Aborted | Code::ResourceExhausted | Code::Cancelled | Code::DeadlineExceeded => true,
        _ => false,
    }
}

/// Returns whether to retry the check of the raft group that precedes a join.
pub fn is_transient_check(error: &NodeError) -> bool {
    matches!(error, NodeError::Join { code: Code::Unavailable, .. })
}

/// Converts a refusal by the manager at `remote` into the error shown to the operator.
pub fn refused(remote: &str, status: &Status) -> NodeError {
    if let Some(original) = skep_proto::clones::original_in(status) {
        return NodeError::Clone { original: original.to_owned() };
    }
    NodeError::Join {
        code: status.code(),
        message: format!("the manager at {remote} did not admit this one: {}", status.message()),
    }
}

#[cfg(test)]
mod tests {
    use skep_raft::MembershipError;

    use super::*;

    /// Covers each response of a leader, with its gRPC code on the wire.
    #[test]
    fn a_join_is_retried_when_the_answer_may_change_soon() {
        let no_quorum = MembershipError::JoinQuorumLoss { reachable: 2, members: 4, needed: 3 };
        for (code, text, retried) in [
            (Code::Unavailable, MembershipError::ChangeInProgress.to_string(), true),
            (Code::Unavailable, MembershipError::UnknownOutcome.to_string(), true),
            (Code::Unavailable, MembershipError::Stopped.to_string(), true),
            (Code::DeadlineExceeded, MembershipError::TimedOut.to_string(), true),
            (Code::Unavailable, "The swarm does not have a leader.".to_owned(), true),
            (Code::Unknown, "The swarm does not have a leader.".to_owned(), true),
            (Code::FailedPrecondition, no_quorum.to_string(), false),
            (Code::FailedPrecondition, MembershipError::Full(64).to_string(), false),
            (Code::FailedPrecondition, "node lost leader status".to_owned(), false),
            (Code::PermissionDenied, "the certificate is not a manager's".to_owned(), false),
            (Code::Unknown, "something else".to_owned(), false),
        ] {
            assert_eq!(is_transient(&Status::new(code, &text)), retried, "{code:?}: {text}");
        }
        assert!(!is_transient(&Reason::JoinerUnreachable.attach(Status::unavailable("no answer"))));
    }
}
