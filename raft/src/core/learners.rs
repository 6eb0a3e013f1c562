//! Learners: new members that receive the log but do not vote yet, so that a slow or dead joiner
//! cannot cost the group its quorum.
//!
//! The leader gives a learner its vote once it keeps up (Ongaro's thesis, section 4.2.1). It is
//! brought up to date in rounds: a round ends when the learner has everything that was in the log
//! at the beginning of the round. If that took less than an election timeout, the learner lacks no
//! more than what came in meanwhile. A learner that never gets there is removed, and can join
//! again.

use std::collections::BTreeMap;

use super::{Core, view};
use crate::{Member, RaftId, membership::check_join};

/// Election timeouts without a sign of life after which a learner is removed: five minutes, or
/// fifty with SwarmKit's ticks. A machine that restarts is back by then.
const SILENCE_ELECTIONS_MAX: u64 = 300;

/// Election timeouts that a learner may take to catch up: ten minutes, or a hundred with SwarmKit's
/// ticks. Enough for the largest snapshot on a slow link.
const CATCH_UP_ELECTIONS_MAX: u64 = 600;

/// The leader's record of a learner's catch-up progress.
#[derive(Clone, Copy, Debug)]
struct Progress {
    /// The last entry at the beginning of the round.
    target: u64,
    round_tick: u64,
    first_tick: u64,
    heard_tick: u64,
}

/// The catch-up progress of all learners. Empty on a member that does not lead.
#[derive(Debug, Default)]
pub struct Learners {
    progress: BTreeMap<RaftId, Progress>,
}

impl Core {
    /// Returns a learner that has caught up, if the group would have a quorum after promoting it.
    /// Called when no other change is in progress.
    pub(super) fn caught_up_learner(&mut self) -> Option<Member> {
        if self.leadership.epoch().is_none() || self.membership.learners().len() == 0 {
            return None;
        }
        let membership = self.membership.clone();
        let ready = membership.learners().find(|learner| self.keeps_up(*learner))?;
        let status = view::status(self);
        let voters = membership.voters().count();
        check_join(voters, status.reachable_voters().count()).ok()?;
        membership.get(ready).cloned()
    }

    /// Returns whether the learner is reachable and has completed its round within an election
    /// timeout. Starts a new round if it has completed the current one but does not qualify.
    fn keeps_up(&mut self, learner: RaftId) -> bool {
        let now = self.ticks;
        let target = self.raw.raft.raft_log.last_index();
        let new = Progress { target, round_tick: now, first_tick: now, heard_tick: now };
        let progress = self.learners.progress.entry(learner).or_insert(new);
        let matched = self.raw.raft.prs().get(learner.0).map_or(0, |progress| progress.matched);
        if matched < progress.target {
            return false;
        }
        let quick = now - progress.round_tick < u64::from(self.config.timing.election_ticks);
        // The recorded progress of an unreachable learner is stale, however complete it was.
        if quick && self.peers.reachable_ticks(learner).is_some() {
            return true;
        }
        (progress.target, progress.round_tick) = (target, now);
        false
    }

    /// Removes learners that are gone, or never catch up.
    pub(super) fn tick_learners(&mut self) {
        let now = self.ticks;
        let election = u64::from(self.config.timing.election_ticks);
        let membership = self.membership.clone();
        self.learners.progress.retain(|learner, _| membership.is_learner(*learner));
        let mut hopeless = Vec::new();
        for (learner, progress) in &mut self.learners.progress {
            if self.peers.reachable_ticks(*learner).is_some() {
                progress.heard_tick = now;
            }
            if now - progress.heard_tick > SILENCE_ELECTIONS_MAX * election
                || now - progress.first_tick > CATCH_UP_ELECTIONS_MAX * election
            {
                // Reset the timers so that the next tick does not request the removal again: it may
                // have to wait for another change.
                (progress.heard_tick, progress.first_tick) = (now, now);
                hopeless.push(*learner);
            }
        }
        for learner in hopeless {
            tracing::warn!(%learner, "a new member did not catch up, so it is removed from the raft group");
            self.remove_unasked(learner);
        }
    }

    pub(super) fn learners_lost_leadership(&mut self) {
        self.learners = Learners::default();
    }
}
