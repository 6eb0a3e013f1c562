//! Numbered work that passes through stored phases: backup runs, operations on volumes, and updates
//! of images. A new leader continues each one from its phase, and commands follow it by its number.

use skep_proto::skep::{BackupRun, ImageUpdate, VolumeOperation};
use skep_store::Tables;

use crate::{Typed, image_updates, list_readable, numbers};

/// How many ended runs of each kind are always kept, as the history that lists show.
pub const KEPT_MAX: usize = 50;

/// A kind of record whose key is its number.
pub trait Run: Typed {
    /// A later run has a higher one.
    fn number(&self) -> u64;
    /// Returns whether the run has reached a final phase, successful or not.
    fn has_ended(&self) -> bool;
}

impl Run for BackupRun {
    fn number(&self) -> u64 {
        self.number
    }

    fn has_ended(&self) -> bool {
        BackupRun::has_ended(self)
    }
}

impl Run for VolumeOperation {
    fn number(&self) -> u64 {
        self.number
    }

    fn has_ended(&self) -> bool {
        VolumeOperation::has_ended(self)
    }
}

impl Run for ImageUpdate {
    fn number(&self) -> u64 {
        self.number
    }

    fn has_ended(&self) -> bool {
        image_updates::has_ended(self)
    }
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
