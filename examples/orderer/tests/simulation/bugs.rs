//! Bugs that can be switched on, to show that the simulation finds them.

use bytes::Bytes;
use prost::Message as _;
use skep_orderer::wire::Snapshot;

/// A bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A snapshot lacks the window, so earlier envelopes are ordered again.
    ForgetWindow,
    /// A submitter treats unknown outcomes as acknowledged.
    BelieveUnknown,
    /// After a refusal, a submitter continues with the second envelope instead of the first.
    BeginWithSecond,
}

impl Bug {
    /// All bugs, with the invariants that each may violate.
    pub const ALL: [(Bug, &[&str]); 3] = [
        (Bug::ForgetWindow, &["exactly_once", "state_machine_safety"]),
        (Bug::BelieveUnknown, &["acknowledged"]),
        (Bug::BeginWithSecond, &["submitters_order"]),
    ];
}

/// Removes the window from a snapshot.
pub fn without_window(data: Bytes) -> Bytes {
    match Snapshot::decode(data.clone()) {
        Ok(snapshot) => Snapshot { window: Vec::new(), ..snapshot }.encode_to_vec().into(),
        Err(_) => data,
    }
}
