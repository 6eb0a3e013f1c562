//! Preparation before the raft group admits a manager.
//!
//! Groups without stock managers use fast timing and compressed log entries, which stock managers
//! do not support. Before one is admitted, the leader removes the cluster's label for them. So a
//! stock manager can always join. When the last one has left, an operator can enable fast timing
//! again.
//!
//! A new manager joins as a learner, so that it cannot cost the group its quorum, provided that it
//! and all other members support learners. Before a manager without that support is admitted, the
//! existing learners become voters or are removed.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use skep_api::{ChannelPool, ManagerKind, RaftPort, knows_learners, manager_kind};
use skep_control::raft_timing::{is_fast, slow_down};
use skep_objects::{cluster, volumes::cluster_volumes::check_manager};
use skep_proto::{
    raftpb,
    swarmkit::{Node, Volume},
};
use skep_raft::{Joined, Member, Membership, MembershipError, NodeHandle, RaftId, StepError};
use skep_store::{Kind, Selector, Store, UpdateError};
use tonic::Status;
use tracing::info;

/// How long the join of a manager without support for learners waits for the existing ones to
/// become voters. Short enough for a stock manager, which gives up after 25 s.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a stock manager may take to report its version.
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(3);

const COMPACTION_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Wraps the raft node for the raft services, and prepares the group before each join.
#[derive(Clone)]
pub struct Admission {
    raft: NodeHandle,
    store: Store,
    pool: ChannelPool,
}

impl Admission {
    /// Creates the admission for this raft node and store. `pool` is used to query joiners.
    pub fn new(raft: NodeHandle, store: Store, pool: ChannelPool) -> Admission {
        Admission { raft, store, pool }
    }

    /// Refuses an engine that would crash at the first cluster volume in the log.
    async fn check_volumes(&self, node_id: &str, addr: &str) -> Result<(), Status> {
        if self.store.view().count::<Volume>() == 0 {
            return Ok(());
        }
        // Only a stock manager is at risk. The raft node refuses one that cannot be reached.
        if !matches!(manager_kind(&self.pool, addr).await, Ok(ManagerKind::Stock)) {
            return Ok(());
        }

        // The joiner reports its version in a session, which it opens while it joins.
        let (_, mut nodes) = self.store.watch(Selector::kinds(&[Kind::Node]));
        let described = || {
            let node = self.store.view().get_text::<Node>(node_id).cloned();
            node.filter(|node| node.description.is_some())
        };
        let reported = async { while described().is_none() && nodes.next().await.is_ok() {} };
        let _ = tokio::time::timeout(DESCRIPTION_TIMEOUT, reported).await;

        let node = described().ok_or_else(|| {
            Status::failed_precondition(
                "the swarm has cluster volumes, and this engine has not reported whether it can \
                 store them; join as a worker, then promote the node",
            )
        })?;
        check_manager(&node).map_err(|old| Status::failed_precondition(old.to_string()))
    }

    /// Prepares the group for the manager at `addr`, if that is a stock manager.
    async fn prepare_group(&self, addr: &str) -> Result<(), MembershipError> {
        let (is_fast, had_undated) = {
            let view = self.store.view();
            let mut blacklist = cluster::get(&view)
                .into_iter()
                .flat_map(|cluster| cluster.blacklisted_certificates.values());
            (is_fast(&view), blacklist.any(|entry| entry.expiry == Some(cluster::NEVER)))
        };

        // Only two things need a preparation: fast timing, and old log entries in which the
        // blacklist had an entry without an expiry. A stock manager supports neither.
        if !is_fast && !had_undated {
            return Ok(());
        }
        match manager_kind(&self.pool, addr).await {
            Ok(ManagerKind::Stock) => {}
            // An unreachable joiner is refused later by the raft node, which dials it back as well.
            Ok(ManagerKind::Skep) | Err(_) => return Ok(()),
        }

        if had_undated {
            self.compact_log().await?;
        }
        if !is_fast {
            return Ok(());
        }
        slow_down(&self.store).await.map_err(|error| match error {
            UpdateError::Unknown => MembershipError::UnknownOutcome,
            UpdateError::Aborted(_) | UpdateError::Refused(_) => MembershipError::NotLeader,
        })
    }

    /// Drops the log, so that a joiner gets a snapshot. Old entries may have a blacklist that a
    /// stock manager cannot read: see [`cluster::NEVER`].
    async fn compact_log(&self) -> Result<(), MembershipError> {
        let applied = self.raft.status().applied_index;
        self.raft.take_snapshot().await;
        let compacted = async {
            // Poll, because a change of the log position does not wake status watchers.
            while self.raft.status().snapshot_index < applied {
                tokio::time::sleep(COMPACTION_CHECK_INTERVAL).await;
            }
        };
        tokio::time::timeout(SETTLE_TIMEOUT, compacted).await.map_err(|_| MembershipError::TimedOut)
    }

    /// Returns whether the manager at `addr` can join as a learner, which all members must support.
    /// An unreachable member is no obstacle in a group with fast timing: it cannot be a stock
    /// manager then, and an earlier version of Skep ignores learners when it is back.
    async fn can_learn(&self, addr: &str) -> bool {
        let status = self.raft.status();
        let is_peer = |member: &&Member| member.raft_id != status.own;
        let (reachable, silent): (Vec<_>, Vec<_>) =
            status.members.members().filter(is_peer).partition(|m| status.reachable(m.raft_id));
        if !silent.is_empty() && !is_fast(&self.store.view()) {
            return false;
        }
        let addrs = reachable.into_iter().map(|member| member.addr.as_str()).chain([addr]);
        let answers = join_all(addrs.map(|addr| knows_learners(&self.pool, addr))).await;
        answers.into_iter().all(|answer| answer != Ok(false))
    }

    /// Waits until all learners have become voters, and removes those that do not in time.
    async fn settle_learners(&self) -> Result<(), MembershipError> {
        let mut status = self.raft.watch_status();
        let all_vote = status.wait_for(|status| status.members.learners().len() == 0);
        if tokio::time::timeout(SETTLE_TIMEOUT, all_vote).await.is_ok() {
            return Ok(());
        }
        for learner in self.raft.status().members.learners() {
            info!(%learner, "removing a learner from the raft group for a manager that does not know learners");
            self.raft.remove(learner).await?;
        }
        Ok(())
    }
}

fn is_voter(members: &Membership, node_id: &str) -> bool {
    members.by_node(node_id).is_some_and(|member| members.is_voter(member.raft_id))
}

impl RaftPort for Admission {
    fn group(&self) -> (RaftId, Arc<Membership>) {
        self.raft.group()
    }

    fn step(&self, message: raftpb::Message) -> Result<(), StepError> {
        self.raft.step(message)
    }

    fn check_joiner<'a>(
        &'a self,
        node_id: &'a str,
        addr: &'a str,
    ) -> BoxFuture<'a, Result<(), Status>> {
        self.check_volumes(node_id, addr).boxed()
    }

    fn join(
        &self,
        node_id: String,
        addr: String,
    ) -> BoxFuture<'static, Result<Joined, MembershipError>> {
        let this = self.clone();
        async move {
            this.prepare_group(&addr).await?;
            // A member that already votes is only reporting a new address.
            if is_voter(&this.raft.status().members, &node_id) {
                return this.raft.join(node_id, addr).await;
            }
            if this.can_learn(&addr).await {
                return this.raft.join_as_learner(node_id, addr).await;
            }
            this.settle_learners().await?;
            this.raft.join(node_id, addr).await
        }
        .boxed()
    }

    fn remove(&self, raft_id: RaftId) -> BoxFuture<'static, Result<(), MembershipError>> {
        RaftPort::remove(&self.raft, raft_id)
    }
}

#[cfg(test)]
mod tests;
