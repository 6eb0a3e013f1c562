//! Numbered work that passes through stored phases: backup runs, operations on volumes, updates of
//! images and rounds of reboots. A new leader continues each one from its phase, and commands
//! follow it by its number.

use skep_proto::skep::{BackupRun, ImageUpdate, RebootRound, VolumeOperation};
use skep_store::{Tables, Tx};

use crate::{
    ReadError, RecordError, Typed, get, image_updates, list_readable, numbers, reboots, save,
};

/// How many ended runs of each kind are always kept, as the history that lists show.
pub const KEPT_MAX: usize = 50;

/// A kind of record with a number and phases.
pub trait Run: Typed + Clone + PartialEq {
    /// A later run has a higher one.
    fn number(&self) -> u64;
    /// Returns whether the run has reached a final phase, successful or not.
    fn has_ended(&self) -> bool;
    /// Returns the number of the phase, and the message.
    fn step(&self) -> (i32, &str);
}

/// Implements [`Run`] for a record, given its test for a final phase.
macro_rules! run {
    ($record:ty, $has_ended:expr) => {
        impl Run for $record {
            fn number(&self) -> u64 {
                self.number
            }

            fn has_ended(&self) -> bool {
                $has_ended(self)
            }

            fn step(&self) -> (i32, &str) {
                (self.phase, &self.message)
            }
        }
    };
}

run!(BackupRun, BackupRun::has_ended);
run!(VolumeOperation, VolumeOperation::has_ended);
run!(ImageUpdate, image_updates::has_ended);
run!(RebootRound, reboots::has_ended);

/// Reads the stored form of a run, changes it, and saves it if it then differs. Returns it with the
/// result of the `change`, or `None` if it has ended or is gone.
pub fn change<T: Run, V, E: From<ReadError> + From<RecordError>>(
    tx: &mut Tx,
    run: &T,
    change: impl FnOnce(&mut Tx, &mut T) -> Result<V, E>,
) -> Result<Option<(T, V)>, E> {
    let Some(old) = get::<T>(tx, &run.key())?.filter(|old| !old.has_ended()) else {
        return Ok(None);
    };
    let mut new = old.clone();
    let value = change(tx, &mut new)?;
    if new != old {
        save(tx, &new)?;
    }
    Ok(Some((new, value)))
}

/// Returns the readable runs, the oldest first. No leader works on a run that it cannot read.
pub fn all<T: Run>(tables: &Tables) -> Vec<T> {
    let mut all: Vec<T> = list_readable(tables, &[]).collect();
    all.sort_by_key(T::number);
    all
}

/// Returns the readable runs that have not ended, the oldest first.
pub fn open<T: Run>(tables: &Tables) -> Vec<T> {
    let mut open = all::<T>(tables);
    open.retain(|run| !run.has_ended());
    open
}

/// Returns the number for a new run. Unreadable runs count too, so that none is overwritten.
pub fn next_number<T: Run>(tables: &Tables) -> u64 {
    numbers::<T>(tables, &[]).last().map_or(1, |last| last.saturating_add(1))
}

/// Returns the ended runs that the history no longer needs, the newest first. The caller deletes
/// those that nothing else needs.
pub fn beyond_history<T: Run>(tables: &Tables) -> impl Iterator<Item = T> + use<T> {
    all::<T>(tables).into_iter().rev().filter(T::has_ended).skip(KEPT_MAX)
}
