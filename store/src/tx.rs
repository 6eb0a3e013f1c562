//! Transactions: they read the head and their own writes, and collect changes.

use std::{ops::Deref, sync::Arc};

use bytes::Bytes;
use prost_types::Timestamp;
use skep_proto::swarmkit::{Meta, Version};

use crate::{Event, Object, StoreError, Tables, entry};

/// A transaction on the head. It dereferences to [`Tables`] for reading.
///
/// A failed operation changes nothing, and the transaction can continue.
pub struct Tx {
    tables: Tables,
    events: Vec<Event>,
    /// Encoded length of each event's object.
    lengths: Vec<usize>,
    /// Encoded length of all events.
    bytes: usize,
    version: u64,
    lineage: u64,
    now: Timestamp,
}

impl Deref for Tx {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        &self.tables
    }
}

impl Tx {
    pub(crate) fn new(tables: Tables, version: u64, lineage: u64, now: Timestamp) -> Tx {
        Tx { tables, events: Vec::new(), lengths: Vec::new(), bytes: 0, version, lineage, now }
    }

    /// Adds an object. Returns it with its version and timestamps.
    pub fn create<T: Object>(&mut self, mut object: T) -> Result<Arc<T>, StoreError> {
        let created_at = object.meta().and_then(|m| m.created_at).unwrap_or(self.now);
        object.set_meta(self.meta(created_at));
        let change = self.tables.create(object)?;
        Ok(self.record(change))
    }

    /// Replaces an object and returns the stored one. The given object must have the version of the
    /// stored one. The creation time is kept.
    pub fn update<T: Object>(&mut self, mut object: T) -> Result<Arc<T>, StoreError> {
        if let Some(stored) = self.tables.get_text::<T>(object.id()) {
            let version_of = |m: &Meta| m.version.as_ref().map_or(0, |v| v.index);
            let now_stored = stored.meta().map_or(0, version_of);
            let given = object.meta().map_or(0, version_of);
            if now_stored != given {
                let id = object.id().to_owned();
                return Err(StoreError::OutOfSequence {
                    kind: T::KIND,
                    id,
                    stored: now_stored,
                    given,
                });
            }
            let created_at = stored.meta().and_then(|m| m.created_at).unwrap_or(self.now);
            object.set_meta(self.meta(created_at));
        }
        let change = self.tables.update(object)?;
        Ok(self.record(change))
    }

    /// Modifies a stored object, without a separate read and update.
    pub fn modify<T: Object>(
        &mut self,
        id: &T::Id,
        change: impl FnOnce(&mut T),
    ) -> Result<Arc<T>, StoreError> {
        let Some(stored) = self.tables.get::<T>(id) else {
            return Err(StoreError::NotFound { kind: T::KIND, id: id.to_string() });
        };
        let mut object = T::clone(stored);
        change(&mut object);
        self.update(object)
    }

    /// Removes an object and returns it.
    pub fn remove<T: Object>(&mut self, id: &T::Id) -> Result<Arc<T>, StoreError> {
        let change = self.tables.remove::<T>((*id).into())?;
        Ok(self.record(change))
    }

    /// Returns the version that objects written in this transaction get.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns a number that identifies the history that this transaction continues, for callers
    /// that cache what they wrote. While it stays the same, everything written in earlier
    /// transactions is still in these tables, unless a later write changed it. It changes when any
    /// write was reverted, refused or lost with the leadership.
    pub fn lineage(&self) -> u64 {
        self.lineage
    }

    /// Returns the time of this transaction, which all objects written in it get.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the number of changes so far.
    pub fn changes(&self) -> usize {
        self.events.len()
    }

    /// Returns the encoded length of the changes so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reverts all changes after the first `changes`.
    pub(crate) fn roll_back(&mut self, changes: usize) {
        let undone = self.events.split_off(changes);
        if !undone.is_empty() {
            self.lineage += 1;
        }
        let lengths = self.lengths.split_off(changes);
        self.bytes -= lengths.into_iter().map(entry::action_room).sum::<usize>();
        entry::undo(&mut self.tables, undone);
    }

    /// Ends the transaction. Returns its tables, its events, and its log entry with this request
    /// id.
    pub(crate) fn finish(self, id: u64) -> (Tables, Vec<Event>, Bytes) {
        let entry = entry::encode(id, &self.events, &self.lengths);
        (self.tables, self.events, entry)
    }

    /// Reverts all changes. Returns the tables and their lineage.
    pub(crate) fn abort(mut self) -> (Tables, u64) {
        self.roll_back(0);
        (self.tables, self.lineage)
    }

    fn meta(&self, created_at: Timestamp) -> Meta {
        Meta {
            version: Some(Version { index: self.version }),
            created_at: Some(created_at),
            updated_at: Some(self.now),
        }
    }

    fn record<T: Object>(&mut self, change: crate::Change<T>) -> Arc<T> {
        let object = change.object().expect("a change has an object before or after").clone();
        let event = T::event(change);
        let length = entry::target_len(&event);
        self.bytes += entry::action_room(length);
        self.lengths.push(length);
        self.events.push(event);
        object
    }
}
