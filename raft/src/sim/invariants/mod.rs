//! The invariants of every history, one file each, with its source. They observe members from
//! outside: what they pass to the disk, to the state machine and to their peers.

mod applied_once;
mod durability;
mod election_safety;
pub mod entry_format;
mod epoch_prefix;
mod leader_completeness;
pub mod linearizability;
mod log_matching;
mod log_view;
mod membership;
mod quorum_margin;
mod state_machine_safety;
mod watches;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

pub use applied_once::AppliedOnce;
pub use epoch_prefix::Ledger;
pub use log_view::LogView;
pub use state_machine_safety::History;

use super::program::Watched;
use crate::{Batch, Committed, Entry, EntryKind, Membership, RaftId, Ticket};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Violation {
    /// The invariant's name, which is its file's.
    pub invariant: &'static str,
    /// A description of the violation.
    pub detail: String,
}

impl Violation {
    /// Creates a violation of the named invariant.
    pub fn new(invariant: &'static str, detail: impl Into<String>) -> Self {
        Self { invariant, detail: detail.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// All invariants of a history.
#[derive(Debug)]
pub struct Invariants {
    /// Converts entries to the older format for comparison, because members may hold the same entry
    /// in different formats.
    older_format: fn(&Bytes) -> Bytes,
    /// All committed entries, as first applied by any member.
    pub history: History,
    /// All proposals.
    pub ledger: Arc<Mutex<Ledger>>,
    elections: election_safety::ElectionSafety,
    completeness: leader_completeness::LeaderCompleteness,
    logs: log_matching::LogMatching,
    pub(super) memberships: membership::Memberships,
    pub(super) margin: quorum_margin::QuorumMargin,
    watches: watches::Watches,
    /// Checks that no acknowledged write is lost.
    pub(super) durability: durability::Durability,
}

impl Invariants {
    /// Creates the invariants for a program with this
    /// [`older_format`](super::Program::older_format).
    pub fn new(older_format: fn(&Bytes) -> Bytes) -> Self {
        Self {
            older_format,
            history: History::default(),
            ledger: Arc::default(),
            elections: Default::default(),
            completeness: Default::default(),
            logs: Default::default(),
            memberships: Default::default(),
            margin: Default::default(),
            watches: Default::default(),
            durability: Default::default(),
        }
    }

    /// Checks a member that was observed leading in this term.
    pub fn leads(&mut self, raft_id: RaftId, term: u64, log: &LogView) -> Result<(), Violation> {
        if self.elections.leads(raft_id, term)? {
            self.completeness.leads(raft_id, term, log)?;
        }
        Ok(())
    }

    /// Checks a member that, in this term, considers everything up to `commit` committed.
    pub fn commits(&mut self, term: u64, commit: u64, log: &LogView) -> Result<(), Violation> {
        self.completeness.commits(term, commit, log)
    }

    /// Checks a batch that a member passes to its disk, and adds it to `log`.
    pub fn writes(&mut self, log: &mut LogView, batch: &Batch) -> Result<(), Violation> {
        log.write(batch);
        let older = |entry: &Entry| match entry.kind {
            EntryKind::Normal => Entry { data: (self.older_format)(&entry.data), ..entry.clone() },
            _ => entry.clone(),
        };
        let entries: Vec<_> = batch.entries.iter().map(older).collect();
        self.logs.wrote(log, &entries)
    }

    /// Checks entries that a member's state machine is about to apply.
    pub fn applies(
        &mut self,
        life: u32,
        replica: &mut AppliedOnce,
        entries: &[Committed],
    ) -> Result<(), Violation> {
        for entry in entries {
            let entry = &Committed { data: (self.older_format)(&entry.data), ..entry.clone() };
            replica.apply(entry.index, &self.history)?;
            if self.history.apply(life, entry)? {
                self.ledger.lock().committed(entry)?;
            }
            if let Some(ticket) = entry.ticket {
                self.ledger.lock().acknowledged(life, ticket, entry)?;
                self.durability.acknowledged(entry.index);
            }
        }
        Ok(())
    }

    /// Checks a refusal that is reported to a member's state machine.
    pub fn refuses(&mut self, life: u32, ticket: Ticket) -> Result<(), Violation> {
        self.ledger.lock().refused(life, ticket)
    }

    /// Checks the membership that a member has after applying everything up to `index`.
    pub fn membership(
        &mut self,
        own: RaftId,
        index: u64,
        membership: &Arc<Membership>,
    ) -> Result<(), Violation> {
        self.memberships.holds(own, index, membership)
    }

    /// Checks an event of a watcher.
    pub fn watched(&mut self, watched: Watched) -> Result<(), Violation> {
        self.watches.saw(watched, &self.history)
    }
}
