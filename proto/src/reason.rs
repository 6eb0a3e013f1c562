//! The typed reasons that travel with a gRPC status, for the errors on which a program acts.
//!
//! A status code is too coarse for that, and a message is written for people and may be reworded.
//! Stock managers send no reason, so [`Reason::of`] also knows their messages. They search for the
//! same words in our messages, so senders must keep those words.

use tonic::{Code, Status, metadata::MetadataValue};

/// The metadata key of the reason.
const KEY: &str = "skep-reason";

/// What each error with [`Reason::OutcomeUnknown`] says of its call. The manual explains the words.
pub const MAY_HAVE_HAPPENED: &str = "may or may not have been carried out";

/// Why a call has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The leader or the connection was lost during a write, which may have been committed.
    OutcomeUnknown,
    /// The object has changed since the caller read it.
    VersionConflict,
    /// The manager is not the leader, or is stopping, and has done nothing. The next leader can
    /// take the call.
    NotLeader,
    /// The swarm has no leader.
    NoLeader,
    /// The manager has refused to forward a call that was already forwarded to it.
    SecondRedirect,
    /// The called node is a worker, or is in no swarm.
    NotManager,
    /// The caller's node was removed from the swarm.
    NodeRemoved,
    /// The CA does not know the node that wants to renew its certificate.
    UnknownNode,
    /// The CA wants a join token, because the caller has no valid token or certificate.
    NeedsJoinToken,
    /// The leader cannot reach a joining manager at its advertised address.
    JoinerUnreachable,
    /// The manager cannot reach the `skepd` of a node.
    NodeUnreachable,
    /// A stream of logs has ended without the logs of some tasks.
    IncompleteLogs,
}

/// The name of each reason on the wire. Never change one.
const NAMES: [(Reason, &str); 12] = [
    (Reason::OutcomeUnknown, "outcome-unknown"),
    (Reason::VersionConflict, "version-conflict"),
    (Reason::NotLeader, "not-leader"),
    (Reason::NoLeader, "no-leader"),
    (Reason::SecondRedirect, "second-redirect"),
    (Reason::NotManager, "not-manager"),
    (Reason::NodeRemoved, "node-removed"),
    (Reason::UnknownNode, "unknown-node"),
    (Reason::NeedsJoinToken, "needs-join-token"),
    (Reason::JoinerUnreachable, "joiner-unreachable"),
    (Reason::NodeUnreachable, "node-unreachable"),
    (Reason::IncompleteLogs, "incomplete-logs"),
];

impl Reason {
    /// Adds this reason to a status.
    pub fn attach(self, mut status: Status) -> Status {
        if let Some((_, name)) = NAMES.iter().find(|(reason, _)| *reason == self) {
            status.metadata_mut().insert(KEY, MetadataValue::from_static(name));
        }
        status
    }

    /// Returns the reason of a status. Returns `None` if it has none, or one of a later release.
    pub fn of(status: &Status) -> Option<Reason> {
        let Some(sent) = status.metadata().get(KEY) else {
            return of_message(status.code(), status.message());
        };
        NAMES.iter().find(|(_, name)| sent == name).map(|(reason, _)| *reason)
    }

    /// Returns whether a status has this reason.
    pub fn is_in(self, status: &Status) -> bool {
        Reason::of(status) == Some(self)
    }
}

/// Builds a status, with its reason if it has one.
pub fn status(code: Code, message: impl Into<String>, reason: Option<Reason>) -> Status {
    let status = Status::new(code, message);
    match reason {
        Some(reason) => reason.attach(status),
        None => status,
    }
}

/// Recognizes the messages of stock managers, and the refusals of the store and of raft.
fn of_message(code: Code, message: &str) -> Option<Reason> {
    // Some services pass these on as text, also in the previous release.
    const NOT_LEADER_ENDINGS: [&str; 3] = [
        "this manager is not the leader of the raft group",
        "the write was built on one that was refused; try again",
        "this manager is shutting down",
    ];
    let has = |words| message.contains(words);

    Some(match code {
        _ if has("update out of sequence") => Reason::VersionConflict,
        _ if has("warning: incomplete log stream.") => Reason::IncompleteLogs,
        Code::Unavailable if NOT_LEADER_ENDINGS.iter().any(|end| message.ends_with(end)) => {
            Reason::NotLeader
        }
        Code::FailedPrecondition
            if message == "raft: failed to process the request: node lost leader status" =>
        {
            Reason::NotLeader
        }
        Code::Unavailable | Code::Unknown if has("does not have a leader") => Reason::NoLeader,
        Code::ResourceExhausted
            if message.starts_with("more than one redirect to leader from: ") =>
        {
            Reason::SecondRedirect
        }
        Code::PermissionDenied if has("was removed from swarm") => Reason::NodeRemoved,
        Code::NotFound if has("not found when attempting to renew") => Reason::UnknownNode,
        Code::InvalidArgument if has("A valid join token is necessary") => Reason::NeedsJoinToken,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_survives_the_wire_whatever_the_message_says() {
        for (reason, _) in NAMES {
            let sent = reason.attach(Status::unknown("update out of sequence"));
            let response = sent.into_http::<()>();
            let received = Status::from_header_map(response.headers()).unwrap();
            assert_eq!(Reason::of(&received), Some(reason));
        }
    }

    #[test]
    fn a_status_without_a_reason_is_recognized_by_its_code_and_message() {
        for (status, expected) in [
            (Status::unknown("update out of sequence"), Some(Reason::VersionConflict)),
            (Status::permission_denied("node a was removed from swarm"), Some(Reason::NodeRemoved)),
            (Status::not_found("node a was removed from swarm"), None),
        ] {
            assert_eq!(Reason::of(&status), expected, "{status}");
        }
    }

    #[test]
    fn a_reason_of_a_later_release_is_not_guessed_from_its_message() {
        let mut status = Status::unknown("update out of sequence");
        status.metadata_mut().insert(KEY, MetadataValue::from_static("later"));
        assert_eq!(Reason::of(&status), None);
    }
}
