//! Leader completeness: an entry committed in a term is in the log of every leader of a later term.
//! Raft paper, figure 3; §5.4.
//!
//! The term that counts is the one in which the entry was committed, not the one in which it was
//! written: a candidate of term 3 whose votes arrive late need not have what the leader of term 4
//! has committed since, however old that is.

use std::collections::BTreeMap;

use super::{LogView, Violation};
use crate::RaftId;

#[derive(Debug, Default)]
pub struct LeaderCompleteness {
    /// By term: the highest commit index seen at a member in that term. The entries up to it were
    /// committed in that term or before.
    commits: BTreeMap<u64, u64>,
    /// The term of each committed entry.
    terms: BTreeMap<u64, u64>,
    /// For each term, its leader and the log that the leader had when it was elected.
    leaders: BTreeMap<u64, (RaftId, LogView)>,
}

impl LeaderCompleteness {
    /// Checks that a newly observed leader has every entry that was committed before its term, and
    /// saves its log.
    pub fn leads(&mut self, raft_id: RaftId, term: u64, log: &LogView) -> Result<(), Violation> {
        for (index, written) in self.terms.range(..=self.committed_by(term - 1)) {
            check((raft_id, term, log), *index, *written)?;
        }
        self.leaders.insert(term, (raft_id, log.clone()));
        Ok(())
    }

    /// Records that a member in this term knows everything up to `commit` to be committed. The
    /// leader of an earlier term may learn of a commit after others were elected, so their logs are
    /// checked as well.
    pub fn commits(&mut self, term: u64, commit: u64, log: &LogView) -> Result<(), Violation> {
        let known = self.committed_by(term);
        if commit <= known {
            return Ok(());
        }
        self.commits.insert(term, commit);
        for index in known + 1..=commit {
            // Entries that a snapshot covers were checked elsewhere.
            let Some(written) = log.term(index) else { continue };
            self.terms.insert(index, written);
            for (later, (raft_id, log)) in self.leaders.range(term + 1..) {
                check((*raft_id, *later, log), index, written)?;
            }
        }
        Ok(())
    }

    /// Returns the index of the last entry known to have been committed in this term or before.
    fn committed_by(&self, term: u64) -> u64 {
        self.commits.range(..=term).map(|(_, commit)| *commit).max().unwrap_or_default()
    }
}

fn check(
    (raft_id, term, log): (RaftId, u64, &LogView),
    index: u64,
    written: u64,
) -> Result<(), Violation> {
    if log.covers(index) || log.term(index) == Some(written) {
        return Ok(());
    }
    Err(Violation::new(
        "leader_completeness",
        format!(
            "{raft_id}, elected in term {term}, lacks entry {index} of term {written}, committed before term {term}; it has {:?}",
            log.term(index)
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Entry, EntryKind};

    fn log(terms: &[u64]) -> LogView {
        let entry = |(index, term): (u64, &u64)| Entry {
            index,
            term: *term,
            kind: EntryKind::Normal,
            data: bytes::Bytes::new(),
        };
        let entries = (1..).zip(terms).map(entry).collect();
        let mut log = LogView::default();
        log.write(&Batch { entries, ..Batch::default() });
        log
    }

    #[test]
    fn a_late_winner_need_not_have_what_a_later_leader_committed() {
        let mut completeness = LeaderCompleteness::default();
        completeness.leads(RaftId(4), 4, &log(&[1, 2])).unwrap();
        // Entry 2 was written in term 2 and committed in term 4.
        completeness.commits(4, 2, &log(&[1, 2])).unwrap();
        completeness.leads(RaftId(3), 3, &log(&[1])).unwrap();
        assert!(completeness.leads(RaftId(5), 5, &log(&[1])).is_err());
        assert!(completeness.leads(RaftId(6), 6, &log(&[1, 3])).is_err());
        completeness.leads(RaftId(7), 7, &log(&[1, 2])).unwrap();
    }

    #[test]
    fn a_late_commit_is_checked_against_leaders_elected_since() {
        let mut completeness = LeaderCompleteness::default();
        completeness.leads(RaftId(3), 3, &log(&[1, 2])).unwrap();
        completeness.leads(RaftId(5), 5, &log(&[1])).unwrap();
        assert!(completeness.commits(3, 2, &log(&[1, 2])).is_err());
        // The check also fails if the entry was already known as committed, but only in a later
        // term.
        let mut completeness = LeaderCompleteness::default();
        completeness.leads(RaftId(5), 5, &log(&[1])).unwrap();
        completeness.commits(6, 2, &log(&[1, 2])).unwrap();
        assert!(completeness.commits(4, 2, &log(&[1, 2])).is_err());
    }
}
