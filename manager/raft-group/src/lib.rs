//! The raft group as seen by services and control loops. A trait, so that tests can replace it.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[cfg(feature = "testing")]
pub mod testing;

use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
    task::Poll,
    time::Duration,
};

use async_trait::async_trait;

/// A member of the raft group, as this manager sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    /// The member's raft ID. The ID of a removed member is never reused.
    pub raft_id: u64,
    /// The node that it runs on.
    pub node_id: String,
    /// `host:port` of its remote listener.
    pub addr: String,
    /// Whether it leads, as far as this manager knows.
    pub leader: bool,
    /// Whether the last message to the member got through; always true for this manager itself.
    pub reachable: bool,
    /// Whether the member is a learner, which receives the log and does not vote yet.
    pub learner: bool,
}

impl MemberState {
    /// The IP address of the remote listener; `None` for a host name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.addr.parse().ok().map(|addr: SocketAddr| addr.ip().to_canonical())
    }
}

/// Why a request to the raft group failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RaftGroupError {
    /// Another manager leads, or there is no leader.
    #[error("this manager is not the leader of the raft group")]
    NotLeader,
    /// The group has no member with this raft ID.
    #[error("raft member {raft_id:x} is not part of the group")]
    UnknownMember {
        /// The id that was asked for.
        raft_id: u64,
    },
    /// The change would lose the quorum.
    #[error(
        "raft: member cannot be removed, because removing it may result in loss of quorum \
         ({reachable} of the {remaining} remaining managers can be reached, {needed} are needed)"
    )]
    QuorumLoss {
        /// The number of members that would remain and are reachable.
        reachable: usize,
        /// The number of members that would remain after the change.
        remaining: usize,
        /// Reachable members that the change needs.
        needed: usize,
    },
    /// A member is a stock manager, which rules out fast timing.
    #[error(
        "node {node_id} is a stock manager, which can be no member of a raft group with fast timing: demote it first"
    )]
    StockManager {
        /// The node it runs on.
        node_id: String,
    },
    /// Any other error, with the raft node's message.
    #[error("{0}")]
    Failed(String),
}

/// What runs at the address of a manager from before a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormerManager {
    /// No manager answers at the address.
    Absent,
    /// A member of this group.
    Member,
    /// A manager of another group with the same cluster ID.
    Separate {
        /// Whether that group has a leader.
        has_leader: bool,
    },
}

/// The raft group.
#[async_trait]
pub trait RaftGroup: Send + Sync + 'static {
    /// This manager's raft id.
    fn own_raft_id(&self) -> u64;
    /// All members.
    fn members(&self) -> Vec<MemberState>;
    /// Returns how long this manager, as the leader, has heard nothing from a member. Time in which
    /// it could not have heard it does not count.
    fn silent_for(&self, raft_id: u64) -> Duration;
    /// Fails if the group would lose its quorum without this member. As in SwarmKit, this manager
    /// and the reachable peers, without that member, must number at least (n-1)/2 + 1.
    fn check_removal(&self, raft_id: u64) -> Result<(), RaftGroupError>;
    /// Makes the members check their disks, and returns when the leader no longer counts any whose
    /// disk hangs as reachable. The members of an idle group otherwise check only every few
    /// minutes.
    async fn check_disks(&self);
    /// Removes a member for good. When the future is dropped the removal may still happen.
    async fn remove(&self, raft_id: u64) -> Result<(), RaftGroupError>;
    /// Transfers the leadership, by default to the member with the most recent log.
    async fn transfer(&self, to: Option<u64>) -> Result<(), RaftGroupError>;
    /// Returns once this manager's store holds every write that was acknowledged before the call.
    async fn read_barrier(&self) -> Result<(), RaftGroupError>;
    /// Fails unless all members are Skep managers. Each of them is asked, so one that cannot be
    /// reached is an error too.
    async fn check_all_ours(&self) -> Result<(), RaftGroupError>;
    /// Tells the manager at this address that the swarm was restored from a backup, and returns
    /// what runs there.
    async fn announce_restore(&self, addr: &str) -> FormerManager;
    /// Resolves at each change of membership or reachability.
    async fn changed(&self);

    /// Resolves as soon as some member is unreachable.
    async fn until_one_is_unreachable(&self) {
        loop {
            let mut changed = self.changed();
            // Register before reading, so that no change is missed.
            let has_changed = poll_fn(|cx| Poll::Ready(changed.as_mut().poll(cx).is_ready())).await;
            if self.members().iter().any(|member| !member.reachable) {
                return;
            }
            if !has_changed {
                changed.await;
            }
        }
    }
}
