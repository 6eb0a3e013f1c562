//! Membership changes, one at a time: add, re-add, remove, and give a learner its vote.
//!
//! The steps of a change: wait in the queue; for a joiner, a health check; the membership rules,
//! checked against the current membership; the log; apply. Only a leader that has caught up makes
//! changes.

use std::collections::VecDeque;

use bytes::Bytes;
use rand::RngExt as _;

use super::{Answer, Core, Event, RequestId, view};
use crate::{
    Joined, Member, MembershipError, MembershipRuleError, ProbeError, RaftId,
    conf_change::ConfChange,
    membership::{check_join, check_removal, quorum},
};

/// Maximum queued changes; more than a group has members.
const WAITING_MAX: usize = 16;

/// Maximum members of a group. Every write waits for a majority, so sensible groups have three,
/// five or seven members. The limit only protects against a runaway script.
const MEMBERS_MAX: usize = 64;

/// Timeout of a change, in election timeouts. The change may still take effect afterwards. SwarmKit
/// allows 5 s and two election timeouts of 10 s; the health check alone may take 5 s.
const TIMEOUT_ELECTIONS: u64 = 10;

/// Maximum length of a node id or address. Node ids have 25 characters, host names up to 253.
const NAME_BYTES_MAX: usize = 512;

#[derive(Clone, Debug)]
enum ChangeKind {
    Join {
        node_id: String,
        addr: String,
        /// Whether a new member joins as a learner.
        learns: bool,
    },
    Remove {
        raft_id: RaftId,
        /// The commit index at the time of the request.
        committed: u64,
    },
    /// Give a learner its vote.
    Promote,
}

#[derive(Debug)]
struct Change {
    /// The request that waits for the result. `None` if the leader makes the change by itself, or
    /// after the request has timed out.
    request: Option<RequestId>,
    kind: ChangeKind,
    since_tick: u64,
}

#[derive(Debug)]
enum Phase {
    /// Waits for the joiner's health check.
    Probing,
    /// The change is in the log, but not applied yet.
    Proposed { index: u64, term: u64, raft_id: RaftId },
}

/// The queue of membership changes, and the one in progress.
#[derive(Debug, Default)]
pub struct MembershipChanges {
    waiting: VecDeque<Change>,
    current: Option<(Change, Phase)>,
}

impl Core {
    /// Requests that a manager be added, as a voter.
    pub fn join(&mut self, request: RequestId, node_id: String, addr: String) {
        self.change(Some(request), ChangeKind::Join { node_id, addr, learns: false });
    }

    /// Requests that a manager be added. A new one gets its vote when it has caught up.
    pub fn join_as_learner(&mut self, request: RequestId, node_id: String, addr: String) {
        self.change(Some(request), ChangeKind::Join { node_id, addr, learns: true });
    }

    /// Requests that a member be removed.
    pub fn remove(&mut self, request: RequestId, raft_id: RaftId) {
        let committed = self.raw.raft.raft_log.committed;
        self.change(Some(request), ChangeKind::Remove { raft_id, committed });
    }

    /// Removes a member without a request.
    pub(super) fn remove_unasked(&mut self, raft_id: RaftId) {
        self.change(None, ChangeKind::Remove { raft_id, committed: 0 });
    }

    fn change(&mut self, request: Option<RequestId>, kind: ChangeKind) {
        let change = Change { request, kind, since_tick: self.ticks };
        if self.leadership.epoch().is_none() {
            self.refuse(&change, MembershipError::NotLeader);
        } else if self.changes.waiting.len() >= WAITING_MAX {
            self.refuse(&change, MembershipError::ChangeInProgress);
        } else {
            self.check_disks();
            self.changes.waiting.push_back(change);
        }
    }

    /// Reports the result of a joiner's health check.
    pub fn probed(&mut self, request: RequestId, outcome: Result<(), ProbeError>) {
        let Some((change, Phase::Probing)) = self.changes.current.take_if(|(change, phase)| {
            change.request == Some(request) && matches!(phase, Phase::Probing)
        }) else {
            return;
        };
        let ChangeKind::Join { node_id, addr, learns } = change.kind.clone() else { return };
        match outcome {
            Err(source) => self.refuse(&change, MembershipError::Unhealthy { addr, source }),
            Ok(()) => self.admit(change, node_id, addr, learns),
        }
    }

    /// Starts the next change, if none is in progress.
    pub(super) fn begin_change(&mut self) {
        if self.changes.current.is_none()
            && let Some(member) = self.caught_up_learner()
        {
            let raft_id = member.raft_id;
            let change =
                Change { request: None, kind: ChangeKind::Promote, since_tick: self.ticks };
            self.propose_change(change, ConfChange::Add(member), raft_id);
        }

        while self.changes.current.is_none() {
            let Some(change) = self.changes.waiting.pop_front() else { return };
            // The rules count the reachable members, and one with a stalled disk must not count.
            if self.has_unchecked_disks() {
                self.wake();
                return self.changes.waiting.push_front(change);
            }

            if self.leadership.epoch().is_none() {
                self.refuse(&change, MembershipError::NotLeader);
                continue;
            }

            match change.kind.clone() {
                ChangeKind::Join { node_id, addr, .. } => {
                    if node_id.len() > NAME_BYTES_MAX || addr.len() > NAME_BYTES_MAX {
                        let source = ProbeError("the node id or the address is too long".into());
                        self.refuse(&change, MembershipError::Unhealthy { addr, source });
                        continue;
                    }
                    let Some(request) = change.request else { continue };
                    self.out.events.push(Event::Probe { request, addr });
                    self.changes.current = Some((change, Phase::Probing));
                }
                ChangeKind::Promote => {}
                ChangeKind::Remove { raft_id, committed } => {
                    match check_removal(&view::status(self), raft_id) {
                        // The removal waits until a quorum of the remaining voters has all that was
                        // committed. They catch up, or turn out to be stalled.
                        Ok(()) if !self.quorum_has(committed, raft_id) => {
                            return self.changes.waiting.push_front(change);
                        }
                        Ok(()) => self.propose_change(change, ConfChange::Remove(raft_id), raft_id),
                        Err(error) => self.refuse(&change, error),
                    }
                }
            }
        }
    }

    /// Returns whether a quorum of the voters other than `leaving` has stored the entry at `index`.
    fn quorum_has(&self, index: u64, leaving: RaftId) -> bool {
        let others = || self.membership.voters().filter(|member| member.raft_id != leaving);
        let has_entry = |member: &&Member| {
            let progress = self.raw.raft.prs().get(member.raft_id.0);
            progress.is_some_and(|progress| progress.matched >= index)
        };
        others().filter(has_entry).count() >= quorum(others().count())
    }

    /// Adds, updates or refuses a joiner that has passed its health check.
    fn admit(&mut self, change: Change, node_id: String, addr: String, learns: bool) {
        let present = self.membership.by_node(&node_id).cloned();
        match present {
            // A learner joins again, now from a version that does not support learners. It is
            // promoted at once.
            Some(member) if !learns && self.membership.is_learner(member.raft_id) => {
                let member = Member { addr, ..member };
                let raft_id = member.raft_id;
                self.propose_change(change, ConfChange::Add(member), raft_id);
            }
            // A member repeats its join, which changes nothing.
            Some(member) if member.addr == addr => {
                let members = self.membership.members().cloned().collect();
                let joined = Joined { raft_id: member.raft_id, members };
                self.answer(&change, Answer::Join(Ok(joined)));
            }
            // A member has a new address.
            Some(member) => {
                let member = Member { addr, ..member };
                let raft_id = member.raft_id;
                self.propose_change(change, ConfChange::Update(member), raft_id);
            }
            None if self.membership.len() >= MEMBERS_MAX => {
                self.refuse(&change, MembershipError::Full(MEMBERS_MAX));
            }
            None => match self.check_join() {
                Ok(()) => {
                    let raft_id = self.unused_raft_id();
                    let member = Member { raft_id, node_id, addr };
                    let addition = if learns {
                        ConfChange::AddLearner(member)
                    } else {
                        ConfChange::Add(member)
                    };
                    self.propose_change(change, addition, raft_id);
                }
                Err(error) => self.refuse(&change, error),
            },
        }
    }

    /// Checks that the group has a quorum with one more voter. The joiner has just passed its
    /// health check, so it counts as reachable.
    fn check_join(&self) -> Result<(), MembershipError> {
        let status = view::status(self);
        check_join(status.members.voters().count(), status.reachable_voters().count())
    }

    fn unused_raft_id(&mut self) -> RaftId {
        loop {
            let raft_id = random_raft_id(&mut self.rng);
            if self.membership.get(raft_id).is_none() && !self.membership.is_removed(raft_id) {
                return raft_id;
            }
        }
    }

    fn propose_change(&mut self, change: Change, conf_change: ConfChange, raft_id: RaftId) {
        if self.leadership.epoch().is_none() {
            return self.refuse(&change, MembershipError::NotLeader);
        }
        let data: Bytes = conf_change.encode(self.rng.random());
        let term = self.raw.raft.term;
        match self.append_conf_change(data) {
            Some(index) => {
                self.changes.current = Some((change, Phase::Proposed { index, term, raft_id }));
            }
            None => self.refuse(&change, MembershipError::ChangeInProgress),
        }
    }

    /// Completes the change in progress and answers its request, if it is the conf change that was
    /// just applied at index `at`.
    pub(super) fn change_applied(
        &mut self,
        at: u64,
        at_term: u64,
        outcome: Result<(), MembershipRuleError>,
    ) {
        let applied = self.changes.current.take_if(|(_, phase)| match phase {
            Phase::Proposed { index, term, .. } => (*index, *term) == (at, at_term),
            Phase::Probing => false,
        });
        let Some((change, Phase::Proposed { raft_id, .. })) = applied else { return };
        if let Err(error) = outcome {
            return self.refuse(&change, error.into());
        }
        let answer = match change.kind {
            ChangeKind::Join { .. } => {
                let members = self.membership.members().cloned().collect();
                Answer::Join(Ok(Joined { raft_id, members }))
            }
            ChangeKind::Remove { .. } => Answer::Remove(Ok(())),
            ChangeKind::Promote => return,
        };
        self.answer(&change, answer);
    }

    pub(super) fn changes_lost_leadership(&mut self) {
        if let Some((change, phase)) = self.changes.current.take() {
            let error = match phase {
                Phase::Probing => MembershipError::NotLeader,
                Phase::Proposed { .. } => MembershipError::UnknownOutcome,
            };
            self.refuse(&change, error);
        }
        for change in std::mem::take(&mut self.changes.waiting) {
            self.refuse(&change, MembershipError::NotLeader);
        }
    }

    /// Times out changes. Queued changes and health checks are cancelled. A change that is already
    /// in the log stays in progress, because the next one must wait for it, but its requester gets
    /// a timeout error.
    pub(super) fn tick_changes(&mut self) {
        let limit = TIMEOUT_ELECTIONS * u64::from(self.config.timing.election_ticks);
        let now = self.ticks;
        let late = |change: &Change| now - change.since_tick > limit;
        while self.changes.waiting.front().is_some_and(late) {
            let Some(change) = self.changes.waiting.pop_front() else { break };
            self.refuse(&change, MembershipError::ChangeInProgress);
        }
        let probing =
            |(change, phase): &mut (Change, Phase)| matches!(phase, Phase::Probing) && late(change);
        if let Some((change, _)) = self.changes.current.take_if(probing) {
            self.refuse(&change, MembershipError::TimedOut);
        }
        if let Some((mut change, phase)) = self.changes.current.take() {
            if late(&change) {
                self.refuse(&change, MembershipError::TimedOut);
                change.request = None;
            }
            self.changes.current = Some((change, phase));
        }
    }

    fn refuse(&mut self, change: &Change, error: MembershipError) {
        let answer = match change.kind {
            ChangeKind::Join { .. } => Answer::Join(Err(error)),
            ChangeKind::Remove { .. } => Answer::Remove(Err(error)),
            ChangeKind::Promote => return,
        };
        self.answer(change, answer);
    }

    fn answer(&mut self, change: &Change, answer: Answer) {
        if let Some(request) = change.request {
            self.out.events.push(Event::Answer(request, answer));
        }
    }
}

/// Returns a raft id of 63 random bits, never zero, as in SwarmKit.
pub fn random_raft_id(rng: &mut impl rand::RngExt) -> RaftId {
    RaftId(rng.random_range(1..=i64::MAX as u64))
}
