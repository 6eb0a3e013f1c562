//! Entry format: a member is given no entry in a format that it does not read. Members are upgraded
//! one after the other, and a stock manager never is, so a group is mixed for as long as it takes.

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
