//! The role manager. It sets each node's role to the desired one, and removes demoted managers and
//! managers without a node from the raft group, also those whose join was underway when they were
//! demoted or removed. Before that it updates what [pairs](crate::pairing) derive from roles.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::FutureExt;
use skep_objects::node::desired_role;
use skep_proto::{
    dead_managers::DEMOTED_LABEL,
    ids::NodeId,
    swarmkit::{Node, NodeRole},
};
use skep_raft_group::{MemberState, RaftGroup};
use skep_store::{Commit, Event, Kind, Selector, Store, StoreError, Tables};
use skep_work::Activity;
use tokio::time::{sleep, timeout};

use crate::pairing;

/// Timeout for the removal of a member (SwarmKit's limit).
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before a retry (SwarmKit's interval).
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The next step for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The node has its desired role.
    Nothing,
    /// The node becomes a manager.
    Promote,
    /// Remove the node's member from the raft group. Its role changes on a later pass.
    RemoveMember(u64),
    /// Transfer the leadership first: this manager is the one to demote.
    HandOver,
    /// Make it a worker: it is no longer a member.
    Demote,
    /// Retry later: the removal would lose the quorum.
    Wait,
}

/// Manages roles while this manager leads. Never returns; safe to drop: the next leader continues.
pub async fn run(store: Store, group: Arc<dyn RaftGroup>) {
    RoleManager { store, group, pending: BTreeSet::new() }.work().await;
}

struct RoleManager {
    store: Store,
    group: Arc<dyn RaftGroup>,
    /// Nodes whose role differs from the desired one.
    pending: BTreeSet<NodeId>,
}

impl RoleManager {
    async fn work(mut self) {
        loop {
            let (view, mut watcher) =
                self.store.watch(Selector::kinds(&[Kind::Node, Kind::Service]));
            self.pending = view.all::<Node>().filter_map(differing).collect();
            drop(view);

            let mut pairs = pairing::Reconciler::new();
            loop {
                // Register before reading, so that no change is missed.
                let group = self.group.clone();
                let mut group_changed = group.changed().fuse();
                let _ = (&mut group_changed).now_or_never();

                let pairs_done = pairs.run(&self.store).await;
                let evicting = !self.evict().await;
                self.pending.extend(demoted_members(&self.group.members(), &self.store.view()));
                for node in self.pending.clone() {
                    if self.reconcile(node).await {
                        self.pending.remove(&node);
                    }
                }

                let waiting = evicting || !pairs_done || !self.pending.is_empty();
                tokio::select! {
                    commit = watcher.next() => match commit {
                        Ok(commit) => {
                            pairs.observe(&commit);
                            self.apply_commit(&commit);
                        }
                        // The watcher fell behind, so start again from a new view.
                        Err(_) => break,
                    },
                    () = &mut group_changed => {}
                    () = sleep(RETRY_INTERVAL), if waiting => {}
                }
            }
        }
    }

    fn apply_commit(&mut self, commit: &Commit) {
        for event in &commit.events {
            let Event::Node(change) = event else { continue };
            match &change.new {
                Some(node) => self.pending.extend(differing(node)),
                None => {
                    self.pending.remove(&change.id.into());
                }
            }
        }
    }

    /// Removes members without a node object. Returns whether none is left.
    async fn evict(&self) -> bool {
        let orphans = orphans(&self.group.members(), self.group.own_raft_id(), &self.store.view());
        let mut all = true;
        for member in orphans {
            tracing::info!(
                node = member.node_id,
                "removing the member of a deleted node from the raft group"
            );
            all &= self.remove(member.raft_id).await;
        }
        all
    }

    /// Takes the next step for a node. Returns whether it was the last.
    async fn reconcile(&self, id: NodeId) -> bool {
        let view = self.store.view();
        let Some(node) = view.get::<Node>(&id).cloned() else { return true };
        drop(view);
        let members = self.group.members();
        let member = members.iter().find(|m| m.node_id == node.id);
        let own = self.group.own_raft_id();
        match next_step(&node, member, own, |raft_id| self.group.check_removal(raft_id).is_ok()) {
            Step::Nothing => true,
            Step::Promote => self.set_role(id, NodeRole::Manager).await,
            Step::Demote => self.set_role(id, NodeRole::Worker).await,
            Step::RemoveMember(raft_id) => {
                self.remove(raft_id).await;
                false
            }
            Step::HandOver => {
                tracing::info!("this manager is being demoted; transferring leadership");
                if let Err(error) = self.group.transfer(None).await {
                    tracing::warn!(failing = Activity::RoleChange.id(), %error, "leadership transfer failed; retrying");
                }
                false
            }
            Step::Wait => {
                tracing::debug!(node = %id, "demotion delayed: the managers would lose the quorum");
                false
            }
        }
    }

    async fn remove(&self, raft_id: u64) -> bool {
        match timeout(REMOVAL_TIMEOUT, self.group.remove(raft_id)).await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::debug!(raft_id, %error, "removing the member failed; retrying");
                false
            }
            Err(_) => {
                tracing::debug!(raft_id, "removing the member timed out; retrying");
                false
            }
        }
    }

    /// Sets the role, if it is still the desired one. Returns whether the write succeeded.
    async fn set_role(&self, id: NodeId, role: NodeRole) -> bool {
        let written = self
            .store
            .update(|tx| {
                let spec = tx.get::<Node>(&id).and_then(|node| node.spec.as_ref());
                if spec.is_some_and(|spec| spec.desired_role() == role) {
                    tx.modify::<Node>(&id, |node| give_role(node, role))?;
                }
                Ok::<(), StoreError>(())
            })
            .await;
        if let Err(error) = &written {
            tracing::warn!(failing = Activity::RoleChange.id(), node = %id, %error, "writing the node's role failed; retrying");
        }
        written.is_ok()
    }
}

/// Sets the role of a node. A manager loses the label of an earlier demotion.
fn give_role(node: &mut Node, role: NodeRole) {
    node.role = role.into();
    if role == NodeRole::Manager
        && let Some(annotations) = node.spec.as_mut().and_then(|spec| spec.annotations.as_mut())
    {
        annotations.labels.remove(DEMOTED_LABEL);
    }
}

/// Returns the node's ID, if its role is not the desired one.
fn differing(node: &Arc<Node>) -> Option<NodeId> {
    if node.role() == desired_role(node) {
        return None;
    }
    node.id.parse().ok()
}

/// Decides the next step for a node. `removable` returns whether the group would keep its quorum
/// without a member.
fn next_step(
    node: &Node,
    member: Option<&MemberState>,
    own_raft_id: u64,
    removable: impl FnOnce(u64) -> bool,
) -> Step {
    match (node.role(), desired_role(node), member) {
        (NodeRole::Worker, NodeRole::Manager, _) => Step::Promote,
        (NodeRole::Manager, NodeRole::Worker, None) => Step::Demote,
        // A worker can be a member too, if its join was underway when it was demoted.
        (_, NodeRole::Worker, Some(member)) => {
            if !removable(member.raft_id) {
                Step::Wait
            } else if member.raft_id == own_raft_id {
                Step::HandOver
            } else {
                Step::RemoveMember(member.raft_id)
            }
        }
        _ => Step::Nothing,
    }
}

/// Returns the nodes that are raft members but should be workers.
fn demoted_members(members: &[MemberState], tables: &Tables) -> Vec<NodeId> {
    let nodes = members.iter().filter_map(|member| tables.get_text::<Node>(&member.node_id));
    nodes
        .filter(|node| desired_role(node) == NodeRole::Worker)
        .filter_map(|node| node.id.parse().ok())
        .collect()
}

/// Returns the members without a node object, except this manager, which others have to remove.
fn orphans(members: &[MemberState], own_raft_id: u64, tables: &Tables) -> Vec<MemberState> {
    let others = members.iter().filter(|member| member.raft_id != own_raft_id);
    others.filter(|member| tables.get_text::<Node>(&member.node_id).is_none()).cloned().collect()
}

#[cfg(test)]
mod tests;
