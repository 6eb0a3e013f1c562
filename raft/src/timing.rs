//! Tick settings of a group. They belong to the group, not to a process: members with different
//! settings still agree, but start needless elections.

use std::time::Duration;

/// The group's tick settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Tick length.
    pub tick: Duration,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// A follower starts an election after between this many and twice as many ticks without a
    /// message from the leader.
    pub election_ticks: u32,
    /// Candidates first check whether they could win (pre-vote), so as not to disrupt a working
    /// leader.
    pub pre_vote: bool,
}

impl Timing {
    /// Returns the timing for a group of Skep managers only. It elects a new leader within two
    /// seconds, and usually sooner (see [`Transport::is_gone`](crate::Transport::is_gone)). The
    /// heartbeat interval is far above the round trip of a data centre, and ten heartbeats fit into
    /// an election timeout.
    pub const fn fast() -> Self {
        Timing {
            tick: Duration::from_millis(100),
            heartbeat_ticks: 1,
            election_ticks: 10,
            pre_vote: true,
        }
    }

    /// Returns the timing for a group with a stock SwarmKit manager. SwarmKit ticks once a second
    /// and does not support pre-votes.
    pub const fn swarmkit() -> Self {
        Timing {
            tick: Duration::from_secs(1),
            heartbeat_ticks: 1,
            election_ticks: 10,
            pre_vote: false,
        }
    }

    /// Returns the minimum time without a leader before a follower starts an election.
    pub fn election_timeout(&self) -> Duration {
        self.tick * self.election_ticks
    }
}
