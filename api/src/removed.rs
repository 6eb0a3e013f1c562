//! How managers tell another one that it was removed. There are two things that may be meant:
//!
//! - Its **member** was removed from the raft group: code `NOT_FOUND` **and** exactly this text. It
//!   stops and gives up its raft state. Created and recognized only here, because a manager that
//!   receives it by mistake destroys its state.
//! - Its **node** was removed from the cluster: every call is refused with the same words. See
//!   [`RefusalReason`](crate::raft_transport::RefusalReason) for what follows from that.

use skep_proto::reason::Reason;
use tonic::{Code, Status};

const TEXT: &str = "raft: member was removed from the cluster";

/// The text in every refusal of a removed node. It is SwarmKit's.
pub const NODE_REMOVED: &str = "was removed from swarm";

/// The error for a sender in the list of removed members. Never use it for one that is merely
/// unknown.
pub(crate) fn signal() -> Status {
    Status::not_found(TEXT)
}

/// Whether a peer's response is this error.
pub(crate) fn is_signal(status: &Status) -> bool {
    status.code() == Code::NotFound && status.message() == TEXT
}

/// Whether a manager refuses this node because the node was removed from the cluster.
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
