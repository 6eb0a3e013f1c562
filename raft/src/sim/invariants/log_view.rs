//! A member's log as seen from outside: the batches that it passed to its disk, across restarts.

use std::collections::BTreeMap;

use crate::{Batch, Recovered};

/// The term of each entry of a member's log, by index.
#[derive(Clone, Debug, Default)]
pub struct LogView {
    /// The index and term of the snapshot that precedes the log, if one came from a leader or was
    /// loaded at the start.
    base: (u64, u64),
    terms: BTreeMap<u64, u64>,
}

impl LogView {
    /// Creates the view of a log that a member has loaded at its start.
    pub fn found(recovered: &Recovered) -> Self {
        let base = recovered.snapshot.as_ref().map_or((0, 0), |s| (s.meta.index, s.meta.term));
        let terms = recovered.entries.iter().map(|entry| (entry.index, entry.term)).collect();
        Self { base, terms }
    }

    /// Updates the view with a batch that the member writes.
    pub fn write(&mut self, batch: &Batch) {
        if let Some(snapshot) = &batch.snapshot {
            self.base = (snapshot.meta.index, snapshot.meta.term);
            self.terms.clear();
        }
        if let Some(first) = batch.entries.first() {
            self.terms.split_off(&first.index);
            self.terms.extend(batch.entries.iter().map(|entry| (entry.index, entry.term)));
        }
    }

    /// Returns the term of an entry, if it is known.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index == self.base.0 {
            return Some(self.base.1);
        }
        self.terms.get(&index).copied()
    }

    /// Returns the index of the last entry.
    pub fn last(&self) -> u64 {
        self.terms.last_key_value().map_or(self.base.0, |(index, _)| *index)
    }

    /// Returns whether a snapshot covers this entry.
    pub fn covers(&self, index: u64) -> bool {
        index <= self.base.0
    }
}
