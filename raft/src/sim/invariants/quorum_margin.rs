//! A change of the members never makes the group tolerate fewer failures than before, except that
//! an operator may remove a member that works. Changes are made one at a time. A learner takes no
//! part in elections, does not count towards commits, and gets its vote only when it has the log.
//! Raft dissertation 4.1, 4.2.1.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{LogView, Violation};
use crate::conf_change::ConfChange;
use crate::{Entry, EntryKind, Membership, RaftId, Role, Status, quorum};

/// The observed membership changes and learners, for checking the rules above.
#[derive(Debug, Default)]
pub struct QuorumMargin {
    /// Index and term of every entry that changes the members.
    changes: BTreeSet<(u64, u64)>,
    /// Members that have no vote, with the index of the entry that added them.
    learners: BTreeMap<RaftId, u64>,
    /// By leader and term: the membership that the leader counts votes in, and its commit index
    /// when that membership was first seen.
    counted: BTreeMap<(RaftId, u64), (Arc<Membership>, u64)>,
}

/// Returns the number of reachable voters beyond the quorum; negative without a quorum.
fn margin(voters: usize, reachable: usize) -> i64 {
    reachable as i64 - quorum(voters) as i64
}

impl QuorumMargin {
    /// Checks an entry that a member writes, if it is a membership change that the member proposes
    /// as the leader. `log_end` returns the last index of another member's log.
    pub fn writes(
        &mut self,
        status: &Status,
        log: &LogView,
        entry: &Entry,
        log_end: impl Fn(RaftId) -> Option<u64>,
    ) -> Result<(), Violation> {
        let proposes = status.role == Role::Leader && entry.term == status.term;
        let change =
            ConfChange::decode(&entry.data).filter(|_| entry.kind == EntryKind::ConfChange);
        let Some(change) = change.filter(|_| proposes) else { return Ok(()) };
        let earlier = self.changes.range(..(entry.index, 0)).rev();
        let pending = earlier
            .take_while(|(index, _)| *index > status.applied_index)
            .find(|(index, term)| log.term(*index) == Some(*term));
        if let Some((index, _)) = pending {
            let at = entry.index;
            return Err(violation(format!("a change at {at} while that at {index} is pending")));
        }
        self.changes.insert((entry.index, entry.term));

        let voters = status.members.voters().count();
        let reachable = status.reachable_voters().count();
        let (voters_then, reachable_then) = match &change {
            ConfChange::AddLearner(member) => {
                self.learners.insert(member.raft_id, entry.index);
                return Ok(());
            }
            ConfChange::Add(member) => {
                let added_at = self.learners.remove(&member.raft_id);
                let end = log_end(member.raft_id);
                if end.zip(added_at).is_some_and(|(end, added_at)| end < added_at) {
                    let id = member.raft_id;
                    return Err(violation(format!(
                        "learner {id} gets a vote with a log up to {end:?}"
                    )));
                }
                // A voter that was no learner has just passed its health check.
                let answers = added_at.is_none() || status.reachable(member.raft_id);
                (voters + 1, reachable + usize::from(answers))
            }
            ConfChange::Remove(id) if status.members.is_voter(*id) && !status.reachable(*id) => {
                (voters - 1, reachable)
            }
            _ => return Ok(()),
        };
        if margin(voters_then, reachable_then) < margin(voters, reachable) {
            return Err(violation(format!(
                "{reachable} of {voters} voters can be reached, and {reachable_then} of {voters_then} after {change:?}"
            )));
        }
        Ok(())
    }

    /// Checks that neither the sender nor the receiver of a vote request is a learner.
    pub fn asks_for_vote(&self, from: RaftId, to: RaftId) -> Result<(), Violation> {
        match [from, to].into_iter().find(|member| self.learners.contains_key(member)) {
            Some(learner) => {
                Err(violation(format!("{learner} is a learner, and {from} asks {to}")))
            }
            None => Ok(()),
        }
    }

    /// Checks that a quorum of voters has stored the entry at a leader's commit index.
    pub fn commits(&mut self, status: &Status, log: &LogView) -> Result<(), Violation> {
        let commit = status.commit_index;
        // An entry of an earlier term may have been committed by another leader, with other voters.
        if !status.leads() || log.term(commit) != Some(status.term) {
            return Ok(());
        }
        let now = (status.members.clone(), commit);
        let (members, since) =
            self.counted.entry((status.own, status.term)).or_insert_with(|| now.clone());
        if *members != status.members {
            (*members, *since) = now;
        }
        let has_it =
            |member: &RaftId| match status.peers.iter().find(|peer| peer.raft_id == *member) {
                Some(peer) => peer.progress.is_some_and(|progress| progress.matched >= commit),
                None => status.persisted_index >= commit,
            };
        let voters: Vec<_> = members.voters().map(|member| member.raft_id).collect();
        let count = voters.iter().copied().filter(has_it).count();
        if commit > *since && count < quorum(voters.len()) {
            let voters = voters.len();
            return Err(violation(format!(
                "{commit} is committed with {count} of {voters} voters"
            )));
        }
        Ok(())
    }
}

fn violation(detail: String) -> Violation {
    Violation::new("quorum_margin", detail)
}
