//! Identifiers of a raft group.

use std::fmt;

/// The id of a raft member: 63 random bits, never zero, never reused after removal.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftId(pub u64);

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Hexadecimal, as SwarmKit's tools print it.
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Debug for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// A run of consecutive proposals by one leader. Compare for equality only.
///
/// A refused proposal ends its epoch, and all later proposals of that epoch are refused as well. So
/// the committed entries of an epoch are always a prefix of what was proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Epoch(pub u64);

/// Identifies a proposal of this process. The proposer assigns them in increasing order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);
