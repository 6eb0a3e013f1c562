//! Entry format: a member never receives an entry in a format that it cannot read. Members are
//! upgraded one after the other, and a stock manager never is, so a group can have mixed versions
//! for any length of time.

use super::super::program::Program;
use super::Violation;
use crate::Committed;

/// Checks entries that are about to be applied at a place that reads only the older format.
pub fn check<P: Program>(place: usize, entries: &[Committed]) -> Result<(), Violation> {
    match entries.iter().find(|entry| P::older_format(&entry.data) != entry.data) {
        None => Ok(()),
        Some(entry) => Err(Violation::new(
            "entry_format",
            format!("place {place} cannot read the format of entry {}", entry.index),
        )),
    }
}
