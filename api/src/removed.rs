//! The errors that tell a manager that it was removed. There are two kinds of removal:
//!
//! - Its **member** was removed from the raft group: code `NOT_FOUND` **and** exactly this text. It
//!   stops and gives up its raft state. Created and recognized only here, because a manager that
//!   receives it by mistake destroys its state.
//! - Its **node** was removed from the cluster: every call is refused with the same words. See
//!   [`RefusalReason`](crate::raft_transport::RefusalReason) for what follows from that.

use skep_proto::reason::Reason;
use tonic::{Code, Status};

const TEXT: &str = "raft: member was removed from the cluster";

/// The text in every refusal of a removed node. SwarmKit uses the same text.
pub const NODE_REMOVED: &str = "was removed from swarm";

/// Builds the error for a sender that is in the list of removed raft members. Never use it for a
/// sender that is merely unknown.
pub(crate) fn signal() -> Status {
    Status::not_found(TEXT)
}

/// Returns whether a peer's response says that this member was removed from the raft group.
pub(crate) fn is_signal(status: &Status) -> bool {
    status.code() == Code::NotFound && status.message() == TEXT
}

/// Returns whether a manager refused this node because the node was removed from the cluster.
pub fn is_node_refusal(status: &Status) -> bool {
    Reason::NodeRemoved.is_in(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_and_text_together_are_the_signal() {
        assert!(is_signal(&signal()));
        assert!(!is_signal(&Status::not_found("")));
        assert!(!is_signal(&Status::not_found(format!("{TEXT}."))));
        assert!(!is_signal(&Status::unknown(TEXT)));
    }
}
