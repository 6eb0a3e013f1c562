//! Settings of a node, and its limits with their reasons.

use crate::{Member, Timing};

/// The largest proposal: 1.5 MiB, SwarmKit's limit, which keeps a message well below gRPC's 4 MiB.
pub const PROPOSAL_BYTES_MAX: usize = 3 * 512 * 1024;

/// Limits and intervals of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The group's tick settings.
    pub timing: Timing,
    /// Seed of all random choices: election jitter, raft ids, read ids. Random in a daemon, fixed
    /// in tests.
    pub seed: u64,
    /// The address at which peers reach this node. It is sent with each vote request, so that a
    /// node that has moved can be elected, and can elect others, before the membership has its new
    /// address. `None`: peers rely on the membership and the transport.
    pub addr: Option<String>,
    /// Take a snapshot after this many applied entries (SwarmKit: 10,000), if they hold at least
    /// half as many bytes as the last snapshot.
    pub snapshot_entries: u64,
    /// Also take a snapshot when the entries applied since the last one hold this many bytes, and
    /// at least half as many as the last snapshot. Entries with many changes are large, so their
    /// count alone is not enough.
    pub snapshot_bytes: u64,
    /// Always take a snapshot when the entries applied since the last one hold this many bytes,
    /// whatever the size of the last snapshot. Bounds the log in memory and what a restart reads.
    pub log_bytes_max: u64,
    /// Keep this many entries from before a snapshot in the log (SwarmKit: 500), so that a follower
    /// that lags a little does not need the whole snapshot.
    pub keep_entries: u64,
    /// Maximum total size in bytes of the entries kept because of `keep_entries`.
    pub keep_bytes: u64,
    /// Maximum bytes proposed and not yet committed on a leader. Further proposals are refused.
    pub uncommitted_bytes_max: u64,
}

impl Config {
    /// Returns the default configuration with this timing and seed.
    pub fn new(timing: Timing, seed: u64) -> Self {
        Config {
            timing,
            seed,
            addr: None,
            snapshot_entries: 10_000,
            snapshot_bytes: 8 * 1024 * 1024,
            log_bytes_max: 64 * 1024 * 1024,
            keep_entries: 500,
            keep_bytes: 1024 * 1024,
            uncommitted_bytes_max: 32 * 1024 * 1024,
        }
    }
}

/// Settings that can change while a node runs. They come from the replicated state, so all members
/// converge on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Tick length. The number of ticks per heartbeat and per election timeout is fixed at the
    /// start.
    pub tick: std::time::Duration,
    /// See [`Timing::pre_vote`].
    pub pre_vote: bool,
    /// See [`Config::snapshot_entries`].
    pub snapshot_entries: u64,
    /// See [`Config::keep_entries`].
    pub keep_entries: u64,
}

/// How a node starts.
#[derive(Clone, Debug)]
pub enum Start {
    /// Creates a new group with this node as its only member. The log must be empty.
    Bootstrap {
        /// This node's id.
        node_id: String,
        /// The address for its peers.
        addr: String,
    },
    /// Starts as a member that the leader has admitted. The log must be empty.
    Join {
        /// This member, with the raft id that the leader assigned.
        own: Member,
        /// The members that the leader reported, with or without this one.
        members: Vec<Member>,
    },
    /// Restarts from the existing log.
    Restart,
    /// Recovers from a permanent loss of quorum: restarts from the existing log as the only member.
    /// All others are removed for good. Every entry in the log counts as committed, because each
    /// may have been acknowledged.
    ForceNewCluster {
        /// The new address for its peers.
        addr: String,
    },
}
